package config

import (
	"maps"
	"slices"
	"strings"
)

// section is a mapping in etcd's configuration file that contains settings. keys maps its keys to
// settings, with a dot for each nested mapping. A key with an empty setting is ignored.
type section struct {
	name string
	keys map[string]string
}

var sections = []section{
	{"client-transport-security", map[string]string{
		"cert-file": "cert-file", "key-file": "key-file", "client-cert-file": "client-cert-file",
		"client-key-file": "client-key-file", "client-cert-auth": "client-cert-auth", "trusted-ca-file": "trusted-ca-file",
		"auto-tls": "auto-tls", "allowed-hostname": "client-cert-allowed-hostname", "skip-client-san-verification": "",
	}},
	{"peer-transport-security", map[string]string{
		"cert-file": "peer-cert-file", "key-file": "peer-key-file", "client-cert-file": "peer-client-cert-file",
		"client-key-file": "peer-client-key-file", "client-cert-auth": "peer-client-cert-auth",
		"trusted-ca-file": "peer-trusted-ca-file", "auto-tls": "peer-auto-tls", "allowed-cn": "peer-cert-allowed-cn",
		"allowed-hostname": "peer-cert-allowed-hostname", "skip-client-san-verification": "peer-skip-client-san-verification",
	}},
	{"socket-options", map[string]string{"reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address"}},
	{"discovery-config", map[string]string{
		"token": "discovery-token", "client.endpoints": "discovery-endpoints", "client.dial-timeout": "discovery-dial-timeout",
		"client.request-timeout": "discovery-request-timeout", "client.keepalive-time": "discovery-keepalive-time",
		"client.keepalive-timeout": "discovery-keepalive-timeout", "client.max-request-bytes": "", "client.max-recv-bytes": "",
		"client.secure.cert": "discovery-cert", "client.secure.key": "discovery-key", "client.secure.cacert": "discovery-cacert",
		"client.secure.insecure-transport":       "discovery-insecure-transport",
		"client.secure.insecure-skip-tls-verify": "discovery-insecure-skip-tls-verify",
		"client.auth.username":                   "discovery-user", "client.auth.password": "discovery-password",
	}},
}

// flatten replaces nested mappings such as a: {b: c} with single keys: a.b: c.
func flatten(into map[string]value, prefix string, keys map[string]value) map[string]value {
	for key, v := range keys {
		if v.shape == mapping {
			flatten(into, prefix+key+".", v.keys)
			continue
		}
		into[prefix+key] = v
	}
	return into
}

// expandSections moves the keys in the sections to the names of their settings. If lenient is set,
// unknown keys are returned instead of refused.
func expandSections(keys map[string]value, lenient bool) (unknown []string, err error) {
	for _, s := range sections {
		more, err := s.move(keys, lenient)
		if err != nil {
			return nil, err
		}
		unknown = append(unknown, more...)
	}
	return unknown, nil
}

// move replaces a nested section of the configuration file by the top-level settings that its keys stand for.
// With lenient, unknown keys are returned instead of refused, except in the TLS sections, where they may be meant to
// restrict who can connect. peer-client-cert-auth is tolerated there, because many files have it and etcd ignores it.
func (s section) move(keys map[string]value, lenient bool) (unknown []string, err error) {
	given := keys[s.name]
	delete(keys, s.name)
	if given.isEmpty() {
		return nil, nil
	}
	if given.shape != mapping {
		return nil, atLine(given.line, valueError("%s is not a mapping of names to values.", s.name))
	}
	section := flatten(make(map[string]value), "", given.keys)
	for _, key := range slices.Sorted(maps.Keys(section)) {
		name, known := s.keys[key]
		v := section[key]
		switch {
		case v.isEmpty() || known && name == "":
			continue
		case !known && lenient && !(strings.HasSuffix(s.name, "-transport-security") && key != "peer-client-cert-auth"):
			unknown = append(unknown, s.name+"."+key)
			continue
		case !known:
			return nil, atLine(v.line, unknownError("%s has the key %s, which this version of Holdfast does not know.", s.name, key))
		case !keys[name].isEmpty():
			return nil, atLine(v.line, valueError("%s is set twice: by itself and under %s.", name, s.name))
		}
		keys[name] = v
	}
	return unknown, nil
}
