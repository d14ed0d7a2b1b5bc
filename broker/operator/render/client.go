package render

// Client describes how a client connects. Without CA it uses no TLS, and without User no SASL.
type Client struct {
	BootstrapServers string
	CA               []byte
	User, Password   string
}

// ClientProperties is a file for Java's clients and for `fluxmq --command-config`. It names no other file, so it can
// be mounted anywhere.
func ClientProperties(client Client) string {
	p := connection(client, len(client.CA) > 0)
	if len(client.CA) > 0 {
		p["ssl.truststore.certificates"] = string(client.CA)
	}
	return p.String()
}

// SecurityProtocol is the value of security.protocol.
func SecurityProtocol(tls, sasl bool) string {
	protocol := "PLAINTEXT"
	if tls {
		protocol = "SSL"
	}
	if sasl {
		return "SASL_" + protocol
	}
	return protocol
}

func connection(client Client, tls bool) properties {
	p := properties{
		"bootstrap.servers": client.BootstrapServers,
		"security.protocol": SecurityProtocol(tls, client.User != ""),
	}
	if tls {
		p["ssl.truststore.type"] = "PEM"
	}
	if client.User != "" {
		p["sasl.mechanism"] = Mechanism
		p["sasl.jaas.config"] = JAASConfig(client.User, client.Password)
	}
	return p
}
