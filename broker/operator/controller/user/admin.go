package user

import (
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha512"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"fluxmq.io/operator/kafka"
)

type brokerAdmin struct {
	client *kafka.Client
	broker kmsg.Requestor
	name   string
}

func (a brokerAdmin) principal() string { return "User:" + a.name }

func (a brokerAdmin) observe(ctx context.Context) (seen observed, err error) {
	if seen.hasCredential, err = a.hasCredential(ctx); err != nil {
		return seen, err
	}
	if seen.acls, err = a.acls(ctx); err != nil {
		return seen, err
	}
	seen.quotas, err = a.quotas(ctx)
	return seen, err
}

func (a brokerAdmin) hasCredential(ctx context.Context) (bool, error) {
	request := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	request.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: a.name}}
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return false, err
	}
	result, err := kafka.Only(response.Results)
	err = cmp.Or(kafka.ErrorOf(response.ErrorCode, response.ErrorMessage), err,
		kafka.ErrorOf(result.ErrorCode, result.ErrorMessage))
	return len(result.CredentialInfos) > 0, ignoreMissing(err)
}

func ignoreMissing(err error) error {
	if errors.Is(err, kerr.ResourceNotFound) {
		return nil
	}
	return err
}

func (a brokerAdmin) acceptsPassword(ctx context.Context, password string) (bool, error) {
	return a.client.AcceptsPassword(ctx, a.name, password)
}

func (a brokerAdmin) setPassword(ctx context.Context, password string) error {
	salt := []byte(rand.Text())
	salted, err := pbkdf2.Key(sha512.New, password, salt, kafka.ScramIterations, sha512.Size)
	if err != nil {
		return err
	}
	request := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	request.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		{Name: a.name, Mechanism: int8(kadm.ScramSha512), Iterations: kafka.ScramIterations,
			Salt: salt, SaltedPassword: salted},
	}
	return a.alterCredential(ctx, request)
}

// `fluxmq user` stores a password for both mechanisms. One request can name a user only once.
func (a brokerAdmin) deletePassword(ctx context.Context) error {
	for _, mechanism := range []kadm.ScramMechanism{kadm.ScramSha512, kadm.ScramSha256} {
		request := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		request.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: a.name, Mechanism: int8(mechanism)}}
		if err := ignoreMissing(a.alterCredential(ctx, request)); err != nil {
			return err
		}
	}
	return nil
}

func (a brokerAdmin) alterCredential(ctx context.Context, request *kmsg.AlterUserSCRAMCredentialsRequest) error {
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return err
	}
	result, err := kafka.Only(response.Results)
	return cmp.Or(err, kafka.ErrorOf(result.ErrorCode, result.ErrorMessage))
}

func (a brokerAdmin) acls(ctx context.Context) (map[acl]bool, error) {
	request := &kmsg.DescribeACLsRequest{
		Principal: new(a.principal()), ResourceType: kmsg.ACLResourceTypeAny,
		ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny,
		PermissionType: kmsg.ACLPermissionTypeAny,
	}
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return nil, err
	}
	acls := map[acl]bool{}
	for _, r := range response.Resources {
		for _, e := range r.ACLs {
			acls[acl{r.ResourceType, r.ResourceName, r.ResourcePatternType, e.Operation, e.PermissionType, e.Host}] = true
		}
	}
	return acls, kafka.ErrorOf(response.ErrorCode, response.ErrorMessage)
}

func (a brokerAdmin) createACLs(ctx context.Context, acls []acl) error {
	request := kmsg.NewPtrCreateACLsRequest()
	for _, e := range acls {
		request.Creations = append(request.Creations, kmsg.CreateACLsRequestCreation{
			Principal: a.principal(), ResourceType: e.resource, ResourceName: e.name, ResourcePatternType: e.pattern,
			Operation: e.operation, PermissionType: e.permission, Host: e.host,
		})
	}
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return err
	}
	for _, result := range response.Results {
		err = cmp.Or(err, kafka.ErrorOf(result.ErrorCode, result.ErrorMessage))
	}
	return err
}

// Each filter has all fields, so it matches only its own ACL. If acl.config.file has the same ACL, that one stays and
// counts as unmanaged from then on.
func (a brokerAdmin) deleteACLs(ctx context.Context, acls []acl) error {
	request := kmsg.NewPtrDeleteACLsRequest()
	for _, e := range acls {
		request.Filters = append(request.Filters, kmsg.DeleteACLsRequestFilter{
			Principal: new(a.principal()), ResourceType: e.resource, ResourceName: &e.name, ResourcePatternType: e.pattern,
			Operation: e.operation, PermissionType: e.permission, Host: &e.host,
		})
	}
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return err
	}
	for _, result := range response.Results {
		err = cmp.Or(err, kafka.ErrorOf(result.ErrorCode, result.ErrorMessage))
	}
	return err
}

func (a brokerAdmin) quotas(ctx context.Context) (map[string]float64, error) {
	request := &kmsg.DescribeClientQuotasRequest{Strict: true}
	request.Components = []kmsg.DescribeClientQuotasRequestComponent{
		{EntityType: "user", MatchType: kmsg.QuotasMatchTypeExact, Match: &a.name},
	}
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return nil, err
	}
	quotas := map[string]float64{}
	for _, entry := range response.Entries {
		for _, quota := range entry.Values {
			quotas[quota.Key] = quota.Value
		}
	}
	return quotas, kafka.ErrorOf(response.ErrorCode, response.ErrorMessage)
}

func (a brokerAdmin) alterQuotas(ctx context.Context, set map[string]float64, remove []string) error {
	entry := kmsg.AlterClientQuotasRequestEntry{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &a.name}},
	}
	for _, key := range slices.Sorted(maps.Keys(set)) {
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Value: set[key]})
	}
	for _, key := range remove {
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: true})
	}
	request := &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{entry}}
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return err
	}
	result, err := kafka.Only(response.Entries)
	return cmp.Or(err, kafka.ErrorOf(result.ErrorCode, result.ErrorMessage))
}
