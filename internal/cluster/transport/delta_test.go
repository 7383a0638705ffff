package transport

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/internal/lib/codec"
	"holdfast/internal/testkit/memnet"
)

// deltaFrame returns a frame with a whole report and two deltas.
func deltaFrame() []byte {
	var base deltaBase
	b, start := appendFrame(nil, frameMessages)
	for _, report := range []string{"up for 199 s, term 7", "up for 200 s, term 8", "up for 200 s, term 8"} {
		b = base.appendReport(b, []byte(report))
	}
	endFrame(b, start)
	return b
}

// Reports with random changes and lengths arrive as they were sent, and never take more bytes than whole ones.
func TestDeltasRestoreReports(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var base deltaBase
	var report []byte
	d := decoder(false)
	for range 2000 {
		if random.IntN(10) == 0 {
			report = make([]byte, []int{0, 1, 150, maxDeltaBase, maxDeltaBase + 1}[random.IntN(5)])
		}
		for range random.IntN(len(report) + 1) {
			report[random.IntN(len(report))]++
		}
		body := base.appendReport(nil, report)
		ms, err := d.decode(body)
		if err != nil || len(ms) != 1 || ms[0].Kind != KindHealth || !bytes.Equal(ms[0].Payload, report) {
			t.Fatalf("%x arrives as %v: %v", report, ms, err)
		}
		if whole := 1 + len(codec.AppendSpan(nil, report)); len(body) > whole {
			t.Fatalf("%d bytes instead of %d", len(body), whole)
		}
		clear(ms[0].Payload) // the handler owns it
	}
}

func TestInvalidDeltas(t *testing.T) {
	for name, c := range map[string]struct {
		base  int
		delta []byte
	}{
		"no base":              {0, nil},
		"too large a base":     {maxDeltaBase + 1, nil},
		"begins after the end": {4, []byte{5, 0}},
		"ends after the end":   {4, []byte{3, 2, 1, 1}},
		"cut off":              {4, []byte{0, 2, 1}},
	} {
		body := new(deltaBase).appendReport(nil, make([]byte, c.base))
		body = codec.AppendSpan(append(body, byte(kindHealthDelta)), c.delta)
		if _, err := decoder(false).decode(body); !errors.Is(err, errFrame) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Only a peer that accepts deltas gets them, and each new connection begins with a whole report.
func TestBytesOfReports(t *testing.T) {
	const whole, delta = frameHeaderBytes + 2 + 100, frameHeaderBytes + 2 + 3
	for accepts, sizes := range map[bool][]int64{false: {whole, whole, whole}, true: {whole, delta, delta}} {
		memnet.Virtual(t, func(t *testing.T) {
			a := start(t, 1, limited(func(l *Limits) { l.ProbeInterval = time.Hour }))
			b := start(t, 2, func(c *Config, _ *member) {
				c.Hello.Reports, c.Hello.Deltas, c.Limits.DeadAfter = true, accepts, time.Hour
			})
			between := newProxy(t, b.listener.Addr())
			var passed atomic.Int64
			between.setMangle(func(_, _ int, data []byte) ([]byte, error) {
				passed.Add(int64(len(data)))
				return data, nil
			})
			b.SetPeers([]Peer{a.peer()}, nil)
			a.SetPeers([]Peer{b.peer(between.url)}, nil)
			report := make([]byte, 100)
			for range 2 {
				time.Sleep(time.Second)
				for _, size := range sizes {
					passed.Store(0)
					report[50]++
					a.Send([]Message{{From: 1, To: 2, Kind: KindHealth, Payload: bytes.Clone(report)}})
					time.Sleep(time.Second)
					got := b.all()
					if len(got) == 0 || !bytes.Equal(got[len(got)-1].Payload, report) || passed.Load() != size {
						t.Fatalf("accepts deltas %v: %d bytes, want %d; got %v", accepts, passed.Load(), size, got)
					}
				}
				between.cut()
			}
		})
	}
}
