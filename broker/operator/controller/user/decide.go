package user

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/controller/entity"
)

const (
	reasonNoSASL   = "SaslDisabled"
	reasonReserved = "ReservedName"
	reasonExists   = "UserExists"
	reasonForeign  = "ForeignSecret"
	reasonPassword = "InvalidPassword"
	reasonRecord   = "InvalidAnnotation"
)

// acl is one ACL of the user's principal.
type acl struct {
	resource   kmsg.ACLResourceType
	name       string
	pattern    kmsg.ACLResourcePatternType
	operation  kmsg.ACLOperation
	permission kmsg.ACLPermissionType
	host       string
}

// observed is a user as the cluster has it.
type observed struct {
	hasCredential bool // of any mechanism
	acls          map[acl]bool
	quotas        map[string]float64
}

// aclStep is one CreateAcls or DeleteAcls request.
type aclStep struct {
	deletes bool
	acls    []acl
}

// change is what the cluster is asked to do with a user's ACLs and quotas.
type change struct {
	steps        []aclStep
	setQuotas    map[string]float64
	removeQuotas []string
}

func (c change) altersQuotas() bool { return len(c.setQuotas)+len(c.removeQuotas) > 0 }
func (c change) isEmpty() bool      { return len(c.steps) == 0 && !c.altersQuotas() }

// admitName refuses a name whose password would give more rights than the resource lists, or lock the brokers out.
func admitName(name string, superUsers []string) error {
	if name == "ANONYMOUS" || slices.Contains(superUsers, name) {
		return entity.Problemf(reasonReserved, "The name %s belongs to a super user or to clients without a login. "+
			"Choose another name.", name)
	}
	return nil
}

// admitUser refuses to replace the password of a user that was created in another way.
func admitUser(u *v1alpha1.FluxmqUser, seen observed, hasSecret bool) error {
	if seen.hasCredential && !u.HasAdopted() && !hasSecret {
		return entity.Problemf(reasonExists, "The user %s exists already, and a new password would lock its clients "+
			"out. To adopt it, create the Secret %s with the key password and the annotation %s=%s.",
			u.KafkaName(), secretName(u), ownerAnnotation, owner(u))
	}
	return nil
}

// decide removes only what the status lists (O7). It removes that even if it was not observed, because a broker that
// lags must not make the operator forget a grant.
func decide(spec v1alpha1.FluxmqUserSpec, status v1alpha1.FluxmqUserStatus, seen observed) change {
	wanted, isWanted := expand(spec.ACLs)
	managed, isManaged := expand(status.ManagedACLs)
	// Creating an ACL that exists takes it from a cluster link, which could otherwise delete it as its copy.
	create := slices.DeleteFunc(wanted, func(a acl) bool { return seen.acls[a] && isManaged[a] })
	remove := slices.DeleteFunc(managed, func(a acl) bool { return isWanted[a] })

	c := change{setQuotas: quotaValues(spec.Quotas)}
	add := func(deletes bool, acls []acl, permission kmsg.ACLPermissionType) {
		acls = slices.DeleteFunc(slices.Clone(acls), func(a acl) bool { return a.permission != permission })
		if len(acls) > 0 {
			c.steps = append(c.steps, aclStep{deletes, acls})
		}
	}
	// In this order, the user keeps each right that both specs give, and gets none that neither gives.
	add(false, create, kmsg.ACLPermissionTypeDeny)
	add(false, create, kmsg.ACLPermissionTypeAllow)
	add(true, remove, kmsg.ACLPermissionTypeAllow)
	add(true, remove, kmsg.ACLPermissionTypeDeny)

	for _, key := range status.ManagedQuotas {
		if c.setQuotas[key] == 0 {
			c.removeQuotas = append(c.removeQuotas, key)
		}
	}
	maps.DeleteFunc(c.setQuotas, func(key string, value float64) bool { return seen.quotas[key] == value })
	return c
}

// expand returns the distinct ACLs of the rules, in order and as a set. The API server has checked the words and filled
// in the defaults. An unknown word would become the code UNKNOWN, which a broker refuses.
func expand(rules []v1alpha1.ACLRule) ([]acl, map[acl]bool) {
	var acls []acl
	has := map[acl]bool{}
	for _, rule := range rules {
		a := acl{name: cmp.Or(rule.Name, "kafka-cluster"), host: rule.Host}
		a.resource, _ = kmsg.ParseACLResourceType(rule.Resource)
		a.pattern, _ = kmsg.ParseACLResourcePatternType(rule.PatternType)
		a.permission, _ = kmsg.ParseACLPermissionType(rule.Permission)
		for _, operation := range rule.Operations {
			a.operation, _ = kmsg.ParseACLOperation(string(operation))
			if !has[a] {
				acls, has[a] = append(acls, a), true
			}
		}
	}
	return acls, has
}

func quotaValues(q v1alpha1.Quotas) map[string]float64 {
	values := map[string]float64{
		"producer_byte_rate":       float64(q.ProducerByteRate),
		"consumer_byte_rate":       float64(q.ConsumerByteRate),
		"request_percentage":       float64(q.RequestPercentage),
		"controller_mutation_rate": float64(q.ControllerMutationRate),
	}
	maps.DeleteFunc(values, func(_ string, value float64) bool { return value == 0 })
	return values
}

func quotaKeys(q v1alpha1.Quotas) []string { return slices.Sorted(maps.Keys(quotaValues(q))) }

// union returns a, and then the items of b that a lacks.
func union[T any](a, b []T) []T {
	all := slices.Clone(a)
	for _, item := range b {
		if !slices.ContainsFunc(a, func(other T) bool { return reflect.DeepEqual(item, other) }) {
			all = append(all, item)
		}
	}
	return all
}

// countForeign counts the user's ACLs that the resource does not manage.
func countForeign(u *v1alpha1.FluxmqUser, seen observed) int {
	_, isManaged := expand(slices.Concat(u.Spec.ACLs, u.Status.ManagedACLs))
	count := 0
	for a := range seen.acls {
		if !isManaged[a] {
			count++
		}
	}
	return count
}
