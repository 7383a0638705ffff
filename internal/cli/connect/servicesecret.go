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

// ServiceSetting returns the value of a variable of this machine's member, or "" if this user cannot learn it.
func ServiceSetting(variable string) string {
	if value := os.Getenv(variable); value != "" {
		return value
	}
	var last string
	for _, file := range serviceSettings {
		text, _ := os.ReadFile(file) // on most machines, and for most users, there is none
		for line := range strings.Lines(string(text)) {
			if value, ok := strings.CutPrefix(strings.TrimSpace(line), variable+"="); ok {
				last = strings.Trim(value, `"'`)
			}
		}
	}
	return last
}

// serviceSecret returns the secret file of this machine's member, or "" if this user cannot learn it.
func serviceSecret() string { return ServiceSetting("HOLDFAST_SECRET_FILE") }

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
