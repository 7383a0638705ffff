package config

import (
	"net/netip"
	"regexp"

	"holdfast/internal/lib/lazy"
)

// Kubernetes sets environment variables for the services of a namespace in every container. Those
// of a service called holdfast or etcd-client have the same prefixes as settings. They are
// recognized by name and value together, so that a misspelt setting still causes a warning.
var serviceVariables = []struct{ name, value func() *regexp.Regexp }{
	{lazy.Regexp(`_SERVICE_PORT(_[A-Z0-9_]+)?$`), lazy.Regexp(`^[0-9]+$`)},
	{lazy.Regexp(`_PORT(_[0-9]+_(TCP|UDP|SCTP))?$`), lazy.Regexp(`^(tcp|udp|sctp)://`)},
	{lazy.Regexp(`_PORT_[0-9]+_(TCP|UDP|SCTP)_PROTO$`), lazy.Regexp(`^(tcp|udp|sctp)$`)},
	{lazy.Regexp(`_PORT_[0-9]+_(TCP|UDP|SCTP)_PORT$`), lazy.Regexp(`^[0-9]+$`)},
}

var serviceAddress = lazy.Regexp(`(_SERVICE_HOST|_PORT_[0-9]+_(TCP|UDP|SCTP)_ADDR)$`)

// isServiceVariable reports whether Kubernetes has set a variable for a service.
func isServiceVariable(name, value string) bool {
	if serviceAddress().MatchString(name) {
		_, err := netip.ParseAddr(value)
		return err == nil
	}
	for _, v := range serviceVariables {
		if v.name().MatchString(name) && v.value().MatchString(value) {
			return true
		}
	}
	return false
}
