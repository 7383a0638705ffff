package config

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/internal/lib/suggest"
)

// Some settings protect less than the operator has meant. A member with data only warns of them, because a refusal
// after an upgrade could stop all members at once. A new cluster has no clients to lose, so it is not founded.

// protections has the settings whose absence leaves a member open or its files plain, with the words by which a
// misspelt variable may call them.
var protections = map[string][]string{
	"secret-file":    {"secret", "cluster-secret"},
	"encryption-key": {"encryption-key", "encrypt-key", "encryption", "master-key"},
	"recovery-key":   {"recovery-key"},
}

// protectionNear returns the protection that an unknown variable probably means, or "".
func protectionNear(variable string) string {
	asName := func(bare string) string { return strings.ReplaceAll(strings.ToLower(bare), "_", "-") }
	if bare, ok := strings.CutPrefix(variable, etcdPrefix); ok {
		// Other programs use this prefix too, so only the name itself counts, with or without _FILE after it.
		for setting := range protections {
			if name := asName(bare); name == setting || name == setting+"-file" {
				return setting
			}
		}
	}
	bare, ours := strings.CutPrefix(variable, holdfastPrefix)
	if !ours {
		return ""
	}
	name := asName(bare)
	if near := nearest(name); protections[near] != nil {
		return near
	}
	stem := name
	if i := strings.LastIndexByte(name, '-'); i > 0 && suggest.Nearest(name[i+1:], []string{"file", "path"}) != "" {
		stem = name[:i]
	}
	for _, setting := range slices.Sorted(maps.Keys(protections)) {
		if suggest.Nearest(stem, protections[setting]) != "" {
			return setting
		}
	}
	return ""
}

// lostProtection is a protection that the operator has given in a way that has no effect.
type lostProtection struct {
	setting string
	how     string // a clause that says what is wrong, and what to change
}

// misspeltProtections returns the protections that unknown variables probably mean.
func misspeltProtections(environ []string) (lost []lostProtection) {
	for _, pair := range slices.Sorted(slices.Values(environ)) {
		variable, value, _ := strings.Cut(pair, "=")
		known := slices.ContainsFunc(table(), func(s Setting) bool { return slices.Contains(s.Environment(), variable) })
		if known || withoutLineEnd(value) == "" || isServiceVariable(variable, value) {
			continue
		}
		if s, ok := lookup(protectionNear(variable)); ok {
			lost = append(lost, lostProtection{s.Name, fmt.Sprintf("the variable %s matches no setting: rename it to "+
				"%s, or unset it", variable, s.Environment()[0])})
		}
	}
	return lost
}

// misspeltKeys returns the protections that unknown keys of the configuration file at path probably mean. Only the name
// etcd lets such keys pass.
func misspeltKeys(unknown []string, path string) (lost []lostProtection) {
	for _, key := range unknown {
		if setting := protectionNear(holdfastPrefix + key); setting != "" {
			lost = append(lost, lostProtection{setting, fmt.Sprintf("the key %q in the file %s matches no setting: "+
				"rename it to %s, or remove it", key, path, setting)})
		}
	}
	return lost
}

// protectionsInLaterDocuments returns the protections that a file mentions after its first YAML document, which begins
// in firstLine. Joining two files that each begin with --- gives such a file. Nothing checks those documents, so they
// can have any mistake, and are searched as text.
func protectionsInLaterDocuments(text string, firstLine int, path string) (lost []lostProtection) {
	normal := strings.NewReplacer("\r\n", "\n", "\r", "\n", "_", "-").Replace(strings.ToLower(text))
	lines := strings.Split(normal, "\n")
	for _, setting := range slices.Sorted(maps.Keys(protections)) {
		ignored := false
		for i := firstLine; i < len(lines); i++ {
			line := lines[i]
			ignored = ignored || strings.HasPrefix(line, "---") || strings.HasPrefix(line, "...")
			isComment := strings.HasPrefix(strings.TrimSpace(line), "#")
			mentions := func(word string) bool { return strings.Contains(line, word) }
			if ignored && !isComment && slices.ContainsFunc(protections[setting], mentions) {
				lost = append(lost, lostProtection{setting, fmt.Sprintf("line %d of the file %s is ignored, because "+
					"only its first document counts: remove the --- before that line", i+1, path)})
				break
			}
		}
	}
	return lost
}

// overriddenProtections returns the protections among the flags and variables that the file at path overrides.
func overriddenProtections(values map[string]rawValue, path string) (lost []lostProtection) {
	for _, name := range slices.Sorted(maps.Keys(protections)) {
		if v := values[name]; withoutLineEnd(v.text) != "" {
			lost = append(lost, lostProtection{name, fmt.Sprintf("%s is ignored, because all settings come from the "+
				"file %s: set %s there", v.place(name), path, name)})
		}
	}
	return lost
}

// overriddenVariable returns a clause about a flag that overrides where a variable puts the data, or the TLS that it
// asks for; or "". The image has such flags in its command line, where its users do not see them.
func overriddenVariable(flags map[string]rawValue, environ []string) string {
	variables, _ := scanEnvironment(environ, nil)
	for _, name := range []string{"data-dir", "listen-client-urls", "advertise-client-urls"} {
		flag, variable := flags[name].text, withoutLineEnd(variables[name].text)
		differ := filepath.Clean(flag) != filepath.Clean(variable)
		if name != "data-dir" {
			differ = strings.Contains(variable, "https:") && !strings.Contains(flag, "https:")
		}
		if flag != "" && variable != "" && differ {
			return fmt.Sprintf("--%s=%s overrides %s=%s", name, flag, variables[name].from, variable)
		}
	}
	return ""
}

// CheckFounding refuses the settings with which a member may run, but must not found a cluster. The error is an
// ErrValue.
func (c *Config) CheckFounding() error {
	for _, lost := range c.lost {
		if c.Value(lost.setting) == "" {
			return valueError("no new cluster is created without --%s; %s", lost.setting, lost.how)
		}
	}
	if c.overridden != "" {
		return valueError("no new cluster is created, because %s: give only one of them. In a container, the flag "+
			`may come from the image's command: replace that with "serve", and set the variables for --data-dir, `+
			"--listen-client-urls and --advertise-client-urls", c.overridden)
	}
	const anyCA = "no new cluster is created, because --%[1]sclient-cert-auth without --%[1]strusted-ca-file accepts " +
		"a certificate from any public CA: set --%[1]strusted-ca-file"
	forClients := slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs, c.ListenMetricsURLs, c.ListenConsoleURLs)
	switch {
	case c.SecretFile != "": // it is the CA
	case c.ClientCertAuth && c.TrustedCAFile == "" && slices.ContainsFunc(forClients, IsSecure):
		return valueError(anyCA, "")
	case c.PeerClientCertAuth && c.PeerTrustedCAFile == "" && slices.ContainsFunc(c.ListenPeerURLs, IsSecure):
		return valueError(anyCA, "peer-")
	}
	return nil
}

// HasDefaultDataDir reports whether the data directory follows from the name, so that another name changes it.
func (c *Config) HasDefaultDataDir() bool {
	// A list of peers may have named the member after the directory was chosen.
	unnamed := c.defaultDataDir(c.setting("name").DefaultFor(c.Program))
	return !c.given("data-dir") && (c.DataDir == c.defaultDataDir(c.Name) || c.DataDir == unnamed)
}
