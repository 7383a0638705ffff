package wiring

import (
	"path/filepath"

	"holdfast/internal/config"
	"holdfast/internal/lib/shell"
)

// repairCommand returns the "member repair" command that the log suggests to an operator on this machine. If clients
// need a certificate, it names the secret, or else the member's own certificate: most authorities issue certificates
// that are valid for both sides.
func repairCommand(c *config.Config) string {
	words := []string{"holdfast", "member", "repair"}
	if len(c.AdvertiseClientURLs) == 0 {
		return shell.Command(words...)
	}
	at := c.AdvertiseClientURLs[0]
	words = append(words, "--endpoints="+at.String())
	if !config.IsSecure(at) {
		return shell.Command(words...)
	}
	switch {
	case c.CertFile != "":
		words = append(words, "--cacert="+c.CertFile)
	case c.AutoTLS:
		words = append(words, "--cacert="+filepath.Join(c.DataDir, "fixtures", "client", "cert.pem"))
	}
	switch {
	case c.SecretFile != "":
		words = append(words, "--secret-file="+c.SecretFile)
	case c.CertFile != "" && c.ClientCertificates():
		words = append(words, "--cert="+c.CertFile, "--key="+c.KeyFile)
	}
	return shell.Command(words...)
}
