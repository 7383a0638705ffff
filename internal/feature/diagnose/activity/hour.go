package activity

import (
	"slices"
	"sync"
	"time"

	"holdfast/internal/lib/ident"
)

// Hour has a point for every Interval of the last hour.
type Hour struct {
	mu struct {
		sync.Mutex
		points []Point // the oldest first
	}
}

// Interval is the time between two points.
const Interval = 10 * time.Second

const hourPoints = int(time.Hour / Interval)

// Point is what a member did between the point before and At. Rates are per second.
type Point struct {
	At       time.Time
	Revision ident.Revision
	Rates    [Kinds]float64

	ReadP50, ReadP99   time.Duration
	WriteP50, WriteP99 time.Duration
	SyncP50, SyncP99   time.Duration // of the log

	Processors float64 // that were busy for the process
	Memory     int64   // of the process, in bytes
	Watchers   int64
	Disk       int64 // size of the store, in bytes
	Live       int64 // of that, live keys and values
	DiskFree   int64
}

// Kind is a kind of requests.
type Kind int

// The kinds of requests whose rates are recorded.
const (
	Ranges Kind = iota
	Puts
	Deletes
	Txns
	Leases
	Events // that were sent to watchers, in messages
	Others
	Kinds // how many there are
)

// Add adds a point.
func (h *Hour) Add(p Point) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.points = append(h.mu.points[max(len(h.mu.points)+1-hourPoints, 0):], p)
}

// Since returns the points after a moment, the oldest first.
func (h *Hour) Since(moment time.Time) []Point {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(h.mu.points), func(p Point) bool { return !p.At.After(moment) })
}
