package hardware

import (
	"math/rand/v2"
	"time"
)

// A wire is one direction between two sites.
type wire struct {
	link    Link
	free    time.Time // when all packets so far have left the sender
	packets chan packet
}

type packet struct {
	data []byte
	to   *Host
	due  time.Time
}

func newWire(link Link) *wire { return &wire{link: link, packets: make(chan packet, 1<<15)} }

// send reports whether the packet will arrive. It never waits.
func (w *wire) send(now time.Time, p packet, size int64) bool {
	overflows := w.link.Queue > 0 && w.free.Sub(now) > w.link.Queue
	if overflows || len(w.packets) == cap(w.packets) || rand.Float64() < w.link.Loss {
		return false
	}
	w.free = later(w.free, now).Add(timeFor(8*size, w.link.BitsPerSecond))
	p.due = w.free.Add(w.link.Delay.Draw(nil))
	w.packets <- p
	return true
}

// deliver keeps the order (H4): a late packet holds back those behind it.
func (w *wire) deliver() {
	for p := range w.packets {
		SleepUntil(p.due)
		p.to.receive(p.data)
	}
}
