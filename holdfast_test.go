package holdfast_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast"
)

// Start refuses what the binary refuses as unsafe, and accepts harmless settings that only the binary refuses.
func TestStartRefusesUnsafeSettings(t *testing.T) {
	for complaint, change := range map[string]func(*holdfast.Config){
		"--trusted-ca-file is not set":      func(c *holdfast.Config) { c.ClientCertAuth = true },
		"--peer-trusted-ca-file is not set": func(c *holdfast.Config) { c.PeerClientCertAuth = true },
		"needs verified peers":              func(c *holdfast.Config) { c.PeerAutoTLS, c.PeerCertAllowedCNs = true, []string{"a"} },
		"must be TLS1.2 or TLS1.3":          func(c *holdfast.Config) { c.TLSMinVersion = "1.3" },
		"no suite that is known":            func(c *holdfast.Config) { c.CipherSuites = []string{"AES"} },
		"would be lost together":            func(c *holdfast.Config) { c.Archive = "data/archive" },
		"":                                  func(c *holdfast.Config) { c.ElectionTimeout = 3 * c.HeartbeatInterval },
	} {
		c := holdfast.DefaultConfig()
		c.DataDir = "data"
		c.ListenClientURLs = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
		c.ListenPeerURLs = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
		change(&c)
		m, err := holdfast.Start(t.Context(), c, holdfast.Options{FS: vfs.NewMem()})
		if err == nil {
			err = m.Close()
		}
		if (err == nil) != (complaint == "") || err != nil && !strings.Contains(err.Error(), complaint) {
			t.Errorf("the error is %v, want %q", err, complaint)
		}
	}
}
