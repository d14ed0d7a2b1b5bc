package user

import (
	"maps"
	"testing"
)

// rename passes the user from one resource to another. The worlds share the cluster's ACLs and quotas.
func rename(t *testing.T, from, to *world) error {
	to.acls, to.quotas, to.password = from.acls, from.quotas, from.password
	return from.syncer().handOver(t.Context(), to.syncer())
}

func beforeRename(t *testing.T) (old, renamed *world) {
	old, renamed = newWorld(), newWorld()
	renamed.stored.Name, renamed.stored.Spec.Username = "renamed", "alice"
	if err := old.apply("a b", 5); err != nil {
		t.Fatal(err)
	}
	old.writes = 0
	return old, renamed
}

func TestRenameKilledAfterEachWrite(t *testing.T) {
	for _, killAt := range [][2]int{{1, 0}, {0, 1}, {0, 2}, {2, 0}} {
		old, renamed := beforeRename(t)
		password := old.password
		old.killAt, renamed.killAt = killAt[0], killAt[1]
		if rename(t, old, renamed) == nil || renamed.stored.HasAdopted() && renamed.secret == nil {
			t.Fatalf("%v: the write was not reached, or the successor would choose a password", killAt)
		}
		old.killAt, renamed.killAt = 0, 0
		if err := rename(t, old, renamed); err != nil || !maps.Equal(old.acls, aclsOf("a b foreign")) {
			t.Fatalf("%v: %v, %v", killAt, err, old.acls)
		}
		err := renamed.apply("a", 0)
		if err != nil || renamed.password != password || !maps.Equal(old.acls, aclsOf("a foreign")) || len(old.quotas) != 1 {
			t.Errorf("%v: %v, %+v", killAt, err, renamed)
		}
		if owners := old.secret.OwnerReferences; len(owners) != 1 || owners[0].Name != "renamed" {
			t.Errorf("%v: the former Secret has the owners %v", killAt, owners)
		}
	}
}

func TestRevertedRenameKeepsTheNewestPassword(t *testing.T) {
	old, renamed := beforeRename(t)
	renamed.secret = secretWith("main/alice", "chosen")
	if rename(t, old, renamed) != nil || renamed.apply("a", 0) != nil || renamed.password != "chosen" {
		t.Fatalf("the password is %q", renamed.password)
	}
	old.stored = alice()
	if rename(t, renamed, old) != nil || old.apply("a", 0) != nil || old.password != "chosen" ||
		len(old.secret.OwnerReferences) > 0 {
		t.Errorf("the password is %q, and the owners are %v", old.password, old.secret.OwnerReferences)
	}
}

func TestRenameOntoForeignSecretKeepsThePassword(t *testing.T) {
	old, renamed := beforeRename(t)
	renamed.secret = secretWith("other/alice", "foreign")
	if rename(t, old, renamed) != nil || reasonOf(renamed.apply("a", 0)) != reasonForeign ||
		renamed.password != string(old.secret.Data[passwordKey]) {
		t.Errorf("got %+v", renamed)
	}
}
