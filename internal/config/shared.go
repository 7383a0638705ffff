package config

import (
	"slices"
	"strings"
)

// individual lists the settings that describe one member or one start, by their names or the beginnings of these. The
// command that starts a new member has its own addresses and certificates, and must not repeat a one-time step.
var individual = []string{
	"name", "data-dir", "wal-dir", "scratch-dir", "config-file", "log-outputs", "leader-priority",
	"distributed-tracing-instance-id", "listen-", "advertise-", "initial-advertise-", "initial-cluster", "discovery-",
	"force-new-cluster", "import-etcd", "new-addresses",

	"secret-file", "cert-file", "key-file", "client-cert-file", "client-key-file", "client-cert-auth",
	"trusted-ca-file", "auto-tls", "peer-cert-file", "peer-key-file", "peer-client-", "peer-trusted-ca-file",
	"peer-auto-tls",
}

// SharedFlags returns the settings that the operator has given and that a new member needs too, as flags. Every
// setting counts unless it is listed as individual, so that a new one is not forgotten. None of them is a password.
func (c *Config) SharedFlags() (flags []string) {
	for _, s := range c.settings() {
		isIndividual := slices.ContainsFunc(individual, func(name string) bool { return strings.HasPrefix(s.Name, name) })
		if c.Source(s.Name) != FromDefault && s.NoEffect == "" && !isIndividual {
			flags = append(flags, "--"+s.Name+"="+s.format())
		}
	}
	return flags
}
