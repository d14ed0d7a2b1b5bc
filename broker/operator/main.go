// The fluxmq operator runs clusters, topics and users on Kubernetes. README.md describes its parts.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/go-logr/logr"
	"k8s.io/apimachinery/pkg/runtime"
	builtin "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/klog/v2"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/healthz"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/controller/cluster"
	"fluxmq.io/operator/controller/entity"
	"fluxmq.io/operator/controller/topic"
	"fluxmq.io/operator/controller/user"
	"fluxmq.io/operator/kafka"
)

func main() {
	given, err := parseOptions(flag.CommandLine, os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "fluxmq-operator:", err)
		os.Exit(2)
	}
	log := logr.FromSlogHandler(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: given.logLevel}))
	ctrl.SetLogger(log)
	klog.SetLogger(log)
	if err := run(ctrl.SetupSignalHandler(), given); err != nil {
		log.Error(err, "The operator stops")
		os.Exit(1)
	}
}

func run(ctx context.Context, given options) error {
	mgr, err := newManager(given)
	if err != nil {
		return fmt.Errorf("cannot use the API server, which needs the chart's CustomResourceDefinitions: %w", err)
	}
	clients := kafka.NewClients(mgr.GetAPIReader())
	defer clients.Close()
	if err := errors.Join(
		cluster.Setup(mgr, clients),
		topic.Setup(mgr, clients),
		user.Setup(mgr, clients),
		mgr.Add(entity.WatchNamespaces(mgr.GetClient(), given.namespaces)),
		mgr.AddHealthzCheck("process", healthz.Ping),
		mgr.AddReadyzCheck("caches", cachesAreFilled(mgr.GetCache())),
		mgr.AddReadyzCheck("namespaces", servesAny(mgr.GetAPIReader(), given.namespaces)),
	); err != nil {
		return err
	}
	return mgr.Start(ctx)
}

func newManager(given options) (ctrl.Manager, error) {
	config, err := ctrl.GetConfig()
	if err != nil {
		return nil, err
	}
	scheme := runtime.NewScheme()
	if err := errors.Join(builtin.AddToScheme(scheme), v1alpha1.AddToScheme(scheme)); err != nil {
		return nil, err
	}
	return ctrl.NewManager(config, ctrl.Options{
		Scheme:                 scheme,
		Cache:                  cacheOptions(given.namespaces),
		Metrics:                metrics.Options{BindAddress: given.metricsAddress},
		HealthProbeBindAddress: given.healthAddress,

		// A lease cannot stop a leader that has stalled. O1 therefore rests on the step in the cluster's status.
		LeaderElection:                given.leaderElect,
		LeaderElectionID:              given.leaseName,
		LeaderElectionNamespace:       given.leaseNamespace,
		LeaderElectionReleaseOnCancel: true,
		// The operator exits if it cannot renew the lease. A busy machine or API server outlasts the default of 10 s.
		LeaseDuration: new(60 * time.Second),
		RenewDeadline: new(45 * time.Second),
		RetryPeriod:   new(5 * time.Second),
	})
}
