package main

import "github.com/twmb/franz-go/pkg/kgo"

// The broker assigns (KIP-848).
var consumerProtocol = []kgo.Opt{kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer())}
