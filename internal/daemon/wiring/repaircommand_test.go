package wiring

import (
	"net/url"
	"testing"

	"holdfast/internal/config"
)

// The suggested command names only files that the member has, and all that its client port demands.
func TestRepairCommand(t *testing.T) {
	for want, c := range map[string]config.Config{
		"--secret-file=s":                     {SecretFile: "s"},
		"--cacert=c --secret-file=s":          {SecretFile: "s", CertFile: "c", KeyFile: "k"},
		"--cacert=d/fixtures/client/cert.pem": {AutoTLS: true, DataDir: "d"},
		"--cacert=c":                          {CertFile: "c", KeyFile: "k"},
		"--cacert=c --cert=c --key=k":         {CertFile: "c", KeyFile: "k", ClientCertAuth: true},
	} {
		c.AdvertiseClientURLs = []url.URL{{Scheme: "https", Host: "m:2379"}}
		if got := repairCommand(&c); got != "holdfast member repair --endpoints=https://m:2379 "+want {
			t.Errorf("the command is %q, but needs %s", got, want)
		}
	}
}
