package daemon_test

import (
	"testing"

	"holdfast/internal/daemon"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
)

// A member without --name has the name of its entry in the list of peers, also in its events.
func TestEventsHaveTheListedName(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := newListed(t, 1, 1)
		m := c.Members[0]
		var err error
		m.Config, err = daemon.ParseConfig("--data-dir="+m.Config.DataDir, "--peers-file="+m.Config.PeersFile,
			"--peer-cert-file="+m.Config.PeerCertFile, "--peer-key-file="+m.Config.PeerKeyFile,
			"--peer-trusted-ca-file="+m.Config.PeerTrustedCAFile, "--listen-client-urls=http://"+m.ClientAddress)
		if err != nil {
			t.Fatal(err)
		}
		c.launch(m)
		c.serve(m)
		browse := holdfastpb.NewBrowseClient(c.Client(m).ActiveConnection())
		story, err := browse.Events(t.Context(), &holdfastpb.EventsRequest{})
		if err != nil || len(story.Events) == 0 {
			t.Fatal(story, err)
		}
		for _, e := range story.Events {
			if e.Member != m.Name {
				t.Errorf("%q is an event of %q, want %q", e.Text, e.Member, m.Name)
			}
		}
	})
}
