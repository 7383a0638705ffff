package jsonapi

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"holdfast/internal/api/requestmem"
)

// TestArrivalTimeout: a stream may be idle between messages, but not within a large one.
func TestArrivalTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		claim := requestmem.NewBudget(1<<20).Claim(netip.Addr{}, 0)
		claim.OnTimeout = func() { w.CloseWithError(os.ErrDeadlineExceeded) }
		half := `"` + strings.Repeat("x", 10_000)
		go func() {
			_, _ = io.WriteString(w, half+"\"\n")
			time.Sleep(time.Hour)
			_, _ = io.WriteString(w, half)
		}()
		d, began := NewDecoder(r, 1<<20, claim, json.Unmarshal), time.Now()
		if err := d.Decode(new(string)); err != nil {
			t.Fatal(err)
		}
		if err := d.Decode(new(string)); err == nil || time.Since(began) != time.Hour+requestmem.ArrivalTimeout {
			t.Errorf("half a message ends after %v with %v", time.Since(began), err)
		}
	})
}

// TestBodyWithoutEnd: a complete message does not keep its memory if the end of its body never comes.
func TestBodyWithoutEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		budget := requestmem.NewBudget(1 << 20)
		g, err := New(Config{
			Conn:    closedConn{},
			Address: func(*http.Request) net.Addr { return nil },
			Claim: func(context.Context) *requestmem.Claim {
				claim := budget.Claim(netip.Addr{}, 0)
				claim.OnTimeout = func() { w.CloseWithError(os.ErrDeadlineExceeded) }
				return claim
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		go g.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/v3/kv/put", r))
		_, _ = io.WriteString(w, `{"key":"`+strings.Repeat("x", 10_000)+`"}`)
		time.Sleep(requestmem.ArrivalTimeout + time.Second)
		if used := budget.Used(); used != 0 {
			t.Errorf("the request still holds %d bytes", used)
		}
	})
}

// closedConn fails every unary call.
type closedConn struct{ grpc.ClientConnInterface }

func (closedConn) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	return net.ErrClosed
}
