package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// readSettings reads the configuration file at path and returns its values by setting. For lenient, see decodeFile.
func (c *Config) readSettings(path string, readFile func(string) ([]byte, error), lenient bool) (map[string]rawValue, []Warning, error) {
	if readFile == nil {
		return nil, nil, &settingError{kind: ErrFile, text: fmt.Sprintf("The configuration file %s cannot be read here.", path)}
	}
	content, err := readFile(path)
	if err != nil {
		return nil, nil, &settingError{kind: ErrFile, cause: err, text: fmt.Sprintf("The configuration file %s cannot be read: %v. "+
			"Check --config-file.", path, err)}
	}
	return c.decodeFile(path, content, lenient)
}

// decodeFile reads a configuration file, which is a YAML mapping from names of settings to values. A key without a
// value counts as absent, and a duplicate key is refused. As in etcd, a bare number for a duration means nanoseconds.
// Durations may also be written like 5s, sizes like 64MiB, and lists as YAML lists.
//
// If lenient is set, unknown names only cause a warning. etcd ignores them silently, and files for
// its earlier versions have many. Unknown names that may restrict who can connect are refused in
// any case, except one that many files contain and no version of etcd knows.
func (c *Config) decodeFile(path string, content []byte, lenient bool) (map[string]rawValue, []Warning, error) {
	text, err := decodeText(content)
	if err != nil {
		return nil, nil, inFile(path, err)
	}
	keys, warnings, err := c.readDocument(path, text)
	if err != nil {
		return nil, nil, inFile(path, err)
	}
	if lenient {
		if err := lowerCase(keys); err != nil {
			return nil, nil, inFile(path, err)
		}
	}
	unknown, err := expandSections(keys, lenient)
	if err != nil {
		return nil, nil, inFile(path, err)
	}
	proxy, err := removeProxyKeys(path, keys)
	if err != nil {
		return nil, nil, inFile(path, err)
	}
	warnings = append(warnings, proxy...)
	values, deprecated := map[string]rawValue{}, map[string]rawValue{}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		s, ok := lookup(key)
		into := values
		if !ok {
			s, _, ok = deprecatedSetting(key)
			into = deprecated
		}
		v := keys[key]
		if v.isEmpty() && (ok || removedSettings[key] != "") {
			continue
		}
		if !ok && lenient && removedSettings[key] == "" && key != "clienttlsinfo" && key != "peertlsinfo" {
			unknown = append(unknown, key)
			continue
		}
		if !ok {
			return nil, nil, inFile(path, atLine(v.line, unknownName("", key)))
		}
		if s.OnlyFlag {
			return nil, nil, inFile(path, atLine(v.line, unknownError("%s cannot be set in a configuration file, only as the flag --%s.", key, key)))
		}
		g, complaint := v.asFlag(s)
		if complaint != "" {
			return nil, nil, inFile(path, atLine(v.line, valueError("%s is %v, but %s", key, v, complaint)))
		}
		if s.Kind == TextList && slices.ContainsFunc(v.list, func(item value) bool { return strings.Contains(item.text, ",") }) {
			warnings = append(warnings, Warning(fmt.Sprintf("In the configuration file %s, line %d: an item of %s has a comma in it, and counts as several.", path, v.line, key)))
		}
		g.source, g.from = FromFile, fmt.Sprintf("%s, line %d", path, v.line)
		into[key] = g
	}
	c.lost = append(c.lost, misspeltKeys(unknown, path)...)
	if len(unknown) > 0 {
		warnings = append(warnings, Warning(fmt.Sprintf("In the configuration file %s these keys are not settings, and are ignored: %s.", path, strings.Join(unknown, ", "))))
	}
	return values, append(warnings, applyDeprecated(values, deprecated, maps.Clone(values))...), nil
}

// proxyKeys are settings of the proxy in earlier versions of etcd. etcd ignores them, but its
// sample file still has them.
var proxyKeys = []string{"proxy", "proxy-dial-timeout", "proxy-failure-wait", "proxy-read-timeout", "proxy-refresh-interval", "proxy-write-timeout"}

// removeProxyKeys removes the settings of the proxy. It refuses a file that turns the proxy on,
// because a member would start instead.
func removeProxyKeys(path string, keys map[string]value) ([]Warning, error) {
	if mode := keys["proxy"]; !mode.isEmpty() && mode.text != "off" && mode.read != false {
		return nil, atLine(mode.line, unknownError("proxy is %v, but that proxy has been removed; for v3 clients use holdfast grpc-proxy start.", mode))
	}
	var ignored []string
	for _, key := range proxyKeys {
		if _, given := keys[key]; given {
			ignored = append(ignored, key)
			delete(keys, key)
		}
	}
	if len(ignored) == 0 {
		return nil, nil
	}
	return []Warning{Warning(fmt.Sprintf("In the configuration file %s these belong to a proxy that has been removed, and are ignored: %s.",
		path, strings.Join(ignored, ", ")))}, nil
}

// lowerCase converts the names to lower case, because etcd ignores the case of names.
func lowerCase(keys map[string]value) error {
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if inner := keys[key]; inner.shape == mapping {
			if err := lowerCase(inner.keys); err != nil {
				return err
			}
		}
		lower := strings.ToLower(key)
		if lower == key {
			continue
		}
		if _, twice := keys[lower]; twice {
			return atLine(keys[key].line, valueError("%s is set twice, once as %s.", lower, key))
		}
		keys[lower] = keys[key]
		delete(keys, key)
	}
	return nil
}

// fileError returns an error about the whole file. line is 0 if the error concerns no single line.
func fileError(line int, format string, args ...any) error {
	return &settingError{kind: ErrFile, line: line, text: fmt.Sprintf(format, args...)}
}

// atLine returns a copy of err, which must be a *settingError, with its line in the file.
func atLine(line int, err error) error {
	r := *err.(*settingError)
	r.line = line
	return &r
}

// inFile returns a copy of err, which must be a *settingError, whose text begins with the file and the line.
func inFile(path string, err error) error {
	r := *err.(*settingError)
	if r.line > 0 {
		path = fmt.Sprintf("%s, line %d", path, r.line)
	}
	r.text = "In the configuration file " + path + ": " + r.text
	return &r
}
