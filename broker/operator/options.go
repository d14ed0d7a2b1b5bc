package main

import (
	"errors"
	"flag"
	"fmt"
	"log/slog"

	"k8s.io/apimachinery/pkg/util/validation"
)

// options are the command line. controller-runtime adds --kubeconfig.
type options struct {
	namespaces     []string
	leaderElect    bool
	leaseName      string
	leaseNamespace string
	metricsAddress string
	healthAddress  string
	logLevel       slog.Level
}

func parseOptions(flags *flag.FlagSet, arguments []string) (options, error) {
	var o options
	flags.Func("namespace", "Serve only this `namespace`. It can be repeated. The default is all.", o.addNamespace)
	flags.BoolVar(&o.leaderElect, "leader-elect", true, "Act only while this process holds the lease.")
	flags.StringVar(&o.leaseName, "lease-name", "fluxmq-operator", "The `name` of the lease.")
	flags.StringVar(&o.leaseNamespace, "lease-namespace", "", "The `namespace` of the lease. The default is the pod's.")
	flags.StringVar(&o.metricsAddress, "metrics-address", "0", "The `host:port` of /metrics, or 0 for none.")
	flags.StringVar(&o.healthAddress, "health-address", "0", "The `host:port` of /healthz and /readyz, or 0 for none.")
	flags.TextVar(&o.logLevel, "log-level", slog.LevelInfo, "The `level` of the log: debug, info or error.")
	if err := flags.Parse(arguments); err != nil {
		return o, err
	}
	if flags.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q; --help lists the options", flags.Arg(0))
	}
	return o, nil
}

// addNamespace also refuses an empty name, which the cache would take for all namespaces.
func (o *options) addNamespace(name string) error {
	if len(validation.IsDNS1123Label(name)) > 0 {
		return errors.New("expected the name of one namespace")
	}
	o.namespaces = append(o.namespaces, name)
	return nil
}
