package config

import (
	"os"
	"testing"
)

func TestTokenTTLTakesDurations(t *testing.T) {
	for text, valid := range map[string]bool{"600": true, "0x258": true, "10m": true, "1.5s": false, "-1m": false} {
		c, _, err := Parse("holdfast", []string{"--auth-token-ttl=" + text}, nil, os.ReadFile)
		if (err == nil) != valid {
			t.Errorf("%s: the error is %v", text, err)
		} else if valid && c.AuthTokenTTL != 600 {
			t.Errorf("%s gives %d seconds", text, c.AuthTokenTTL)
		}
	}
}
