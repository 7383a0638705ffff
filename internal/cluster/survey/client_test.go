package survey

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

// A member that closes a connection at the end of its own survey is not taken for silent (V1).
func TestClosedConnectionIsNoSilence(t *testing.T) {
	var asked atomic.Bool
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !asked.Swap(true) {
			panic(http.ErrAbortHandler)
		}
		_, _ = io.WriteString(w, `{"cluster": "51"}`)
	}))
	defer peer.Close()
	if s, err := (Client{Dial: new(net.Dialer).DialContext}).Status(t.Context(), peer.URL, longSilence); err != nil || s.Cluster != 0x51 {
		t.Errorf("the status is %+v, %v", s, err)
	}
}
