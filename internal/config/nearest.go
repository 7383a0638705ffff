package config

import (
	"cmp"
	"fmt"
	"strings"

	"holdfast/internal/lib/suggest"
)

// removedSettings are flags that etcd's help still shows but etcd 3.7 refuses, with what to use instead.
var removedSettings = map[string]string{
	"discovery":       "the service it names has been switched off; use --discovery-endpoints and --discovery-token, or --discovery-srv",
	"discovery-proxy": "it was a part of --discovery, which no longer exists",
}

// unknownName returns the error for an unknown flag (prefix "--") or key (prefix "").
func unknownName(prefix, name string) error {
	if why := removedSettings[name]; why != "" {
		return unknownError("%s%s is a setting that etcd 3.7 refuses too: %s.", prefix, name, why)
	}
	if why := obsoleteSettings[name]; why != "" {
		return unknownError("%s%s is a setting of earlier versions of etcd: %s.", prefix, name, why)
	}
	if near := nearest(name); near != "" {
		return unknownError("%s%s is not a setting; did you mean %s%s? See --help for all of them.", prefix, name, prefix, near)
	}
	return unknownError("%s%s is not a setting. See --help for all of them.", prefix, name)
}

// unknownVariable returns the warning for a HOLDFAST_ or ETCD_ variable that is no setting, with a suggestion if any.
func unknownVariable(variable string) Warning {
	bare := strings.TrimPrefix(strings.TrimPrefix(variable, holdfastPrefix), etcdPrefix)
	name := strings.ReplaceAll(strings.ToLower(bare), "_", "-")
	if s, ok := lookup(name); ok { // the right name with the wrong prefix, because etcd does not have this setting
		return Warning(fmt.Sprintf("The environment variable %s is ignored; did you mean %s?", variable, s.Environment()[0]))
	}
	if why := removedSettings[name]; why != "" {
		return Warning(fmt.Sprintf("The environment variable %s is ignored; etcd 3.7 refuses its setting too: %s.", variable, why))
	}
	if near := cmp.Or(nearest(name), protectionNear(variable)); near != "" {
		s, _ := lookup(near)
		return Warning(fmt.Sprintf("The environment variable %s is ignored: it matches no setting; did you mean %s?",
			variable, s.Environment()[0]))
	}
	return Warning(fmt.Sprintf("The environment variable %s is ignored: it matches no setting.", variable))
}

// nearest returns the setting whose name is most similar, or "" if none is similar enough.
func nearest(name string) string {
	var names []string
	for _, s := range table() {
		names = append(names, s.Name)
	}
	return suggest.Nearest(name, names)
}
