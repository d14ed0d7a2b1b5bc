package kafka

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/render"
)

const (
	// A thousand topics must not read the Secrets a thousand times.
	secretsMaxAge = 5 * time.Second
	seedsPerPool  = 3
)

// Clients keeps one Client for each cluster. It is safe for concurrent use.
type Clients struct {
	secrets client.Reader
	now     func() time.Time

	mutex   sync.Mutex
	entries map[types.NamespacedName]entry
}

type entry struct {
	client *Client
	uid    types.UID
	readAt time.Time
}

// NewClients needs a reader that also finds Secrets without the operator's labels.
func NewClients(secrets client.Reader) *Clients {
	return &Clients{secrets: secrets, now: time.Now, entries: map[types.NamespacedName]entry{}}
}

// For returns the cluster's client, which the caller neither closes nor keeps beyond one pass. If the cluster's brokers
// or Secrets change, a new client takes its place.
func (c *Clients) For(ctx context.Context, cluster *v1alpha1.FluxmqCluster) (*Client, error) {
	key := client.ObjectKeyFromObject(cluster)
	c.mutex.Lock()
	known, ok := c.entries[key]
	c.mutex.Unlock()
	if ok && known.uid == cluster.UID && c.now().Sub(known.readAt) < secretsMaxAge {
		return known.client, nil
	}
	connection, err := c.connection(ctx, cluster)
	if err != nil {
		return nil, err
	}
	return c.renew(key, cluster.UID, connection)
}

func (c *Clients) renew(key types.NamespacedName, uid types.UID, connection Connection) (*Client, error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	known, ok := c.entries[key]
	if !ok || known.uid != uid || !known.client.connection.equal(connection) {
		fresh, err := NewClient(connection)
		if err != nil {
			return nil, err
		}
		if ok { // Other passes may still be using it.
			time.AfterFunc(2*requestDeadline, known.client.Close)
		}
		known.client = fresh
	}
	c.entries[key] = entry{known.client, uid, c.now()}
	return known.client, nil
}

// Forget closes the client of a cluster that is gone.
func (c *Clients) Forget(key types.NamespacedName) {
	c.mutex.Lock()
	known, ok := c.entries[key]
	delete(c.entries, key)
	c.mutex.Unlock()
	if ok {
		known.client.Close()
	}
}

// Close closes all clients.
func (c *Clients) Close() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for _, known := range c.entries {
		known.client.Close()
	}
	clear(c.entries)
}

func (c *Clients) connection(ctx context.Context, cluster *v1alpha1.FluxmqCluster) (to Connection, err error) {
	to.Seeds, to.ClusterID, to.ReservedPort = seeds(cluster), cluster.Status.ClusterID, render.PortReserved
	if cluster.Spec.TLS.On() {
		// The spec may name a Secret that the nodes have not been given (O10).
		name := cmp.Or(cluster.Status.TLSSecret, render.TLSSecret(cluster))
		if to.Authority, err = c.read(ctx, cluster.Namespace, name, render.KeyCA); err != nil {
			return to, err
		}
	}
	if cluster.Spec.SASL.On() {
		to.Username = render.OperatorUser
		to.Password, err = c.read(ctx, cluster.Namespace, render.NamesOf(cluster).CredentialsSecret(),
			render.KeyOperatorPassword)
	}
	return to, err
}

// Pods are reachable before the cluster has a Service. The Service also reaches a pool that has left the spec.
func seeds(cluster *v1alpha1.FluxmqCluster) []string {
	var addresses []string
	if cluster.Status.BootstrapServers != "" {
		names := render.NamesOf(cluster) // Only a headless Service leads to the reserved port.
		addresses = []string{fmt.Sprintf("%s:%d", names.ServiceHost(names.BrokersService()), render.PortInternal)}
	}
	for _, pool := range cluster.Spec.Pools {
		if pool.HasRole(v1alpha1.RoleBroker) {
			for i := range min(pool.Replicas, seedsPerPool) {
				addresses = append(addresses, render.NamesOf(cluster).BrokerAddress(pool.Name, pool.FirstID+i))
			}
		}
	}
	return addresses
}

// An empty value is an error, because a client without an authority would not use TLS.
func (c *Clients) read(ctx context.Context, namespace, name, key string) (string, error) {
	var secret corev1.Secret
	if err := c.secrets.Get(ctx, types.NamespacedName{Namespace: namespace, Name: name}, &secret); err != nil {
		return "", err
	}
	if len(secret.Data[key]) == 0 {
		return "", fmt.Errorf("the Secret %s has no %s", name, key)
	}
	return string(secret.Data[key]), nil
}
