package connect

import (
	"context"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/lib/tlsconf"
)

// serviceSettings are the files from which the packaged service takes its variables. The last one counts.
var serviceSettings = []string{"/etc/holdfast/holdfast.env", "/etc/default/holdfast"}

// serviceSecret returns the secret file of this machine's member, or "" if this user cannot learn it.
func serviceSecret() string {
	const variable = "HOLDFAST_SECRET_FILE"
	if path := os.Getenv(variable); path != "" {
		return path
	}
	var path string
	for _, file := range serviceSettings {
		text, _ := os.ReadFile(file) // on most machines, and for most users, there is none
		for line := range strings.Lines(string(text)) {
			if value, ok := strings.CutPrefix(strings.TrimSpace(line), variable+"="); ok {
				path = strings.Trim(value, `"'`)
			}
		}
	}
	return path
}

// useServiceSecret gives a client without TLS settings the secret of this machine's member, if an endpoint has a
// certificate from that secret. A member may have a secret and serve its clients without TLS.
func (g *Globals) useServiceSecret(endpoints []string) {
	if g.CACert+g.cert+g.key+g.secretFile != "" || g.insecureSkipTLS {
		return
	}
	path := serviceSecret()
	for _, endpoint := range endpoints {
		address := strings.TrimPrefix(endpoint, "https://")
		if path == "" || strings.Contains(address, "/") {
			return
		}
		if conn, err := tlsconf.Dial(context.Background(), &clientv3.SecureConfig{Cacert: tlsconf.WithSecret("", path)}, address, g.dialTimeout); err == nil {
			_ = conn.Close()
			g.secretFile = path
			return
		}
	}
}
