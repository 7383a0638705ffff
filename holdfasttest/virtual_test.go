package holdfasttest

import (
	"net/url"
	"strings"
	"testing"
	"testing/synctest"

	"holdfast/internal/daemon"
)

// Settings that need real sockets are refused by name, and only in virtual time.
func TestCheckVirtualTime(t *testing.T) {
	for flag, c := range map[string]*daemon.Config{
		"--follow":                     {Follow: make([]url.URL, 1)},
		"--enable-distributed-tracing": {EnableDistributedTracing: true},
		"--archive":                    {Archive: "s3://bucket"},
		"--encryption-key":             {EncryptionKey: []string{"file", "unix://plugin"}},
	} {
		if err := checkVirtualTime(c); err != nil {
			t.Errorf("%s in real time: %v", flag, err)
		}
		synctest.Test(t, func(t *testing.T) {
			if err := checkVirtualTime(c); err == nil || !strings.HasPrefix(err.Error(), flag) {
				t.Errorf("%s in virtual time: %v", flag, err)
			}
		})
	}
}
