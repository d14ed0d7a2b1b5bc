package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
)

// ScramIterations is the number of iterations in each credential that the operator stores.
const ScramIterations = 4096 // Kafka's default

// ResetPasswords logs in with PLAIN and the recovery password, and stores a SCRAM password for each of the users.
func (c *Client) ResetPasswords(ctx context.Context, recovery string, passwords map[string]string) error {
	ctx, cancel := context.WithTimeout(ctx, requestDeadline)
	defer cancel()
	connection := c.connection
	connection.Password, connection.usesPlain = recovery, true
	plain, err := NewClient(connection)
	if err != nil {
		return err
	}
	defer plain.Close()
	// `fluxmq user` stores a password for both mechanisms, and the lost one must work with neither.
	for _, mechanism := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		var users []kadm.UpsertSCRAM
		for name, password := range passwords {
			users = append(users,
				kadm.UpsertSCRAM{User: name, Mechanism: mechanism, Iterations: ScramIterations, Password: password})
		}
		results, err := plain.Admin.AlterUserSCRAMs(ctx, nil, users)
		if err == nil {
			err = results.Error()
		}
		if err != nil {
			return err
		}
	}
	return nil
}
