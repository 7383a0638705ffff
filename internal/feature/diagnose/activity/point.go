package activity

import (
	"time"

	"holdfast/internal/lib/ident"
)

// Point is what a member did between the point before and At. Rates are per second.
type Point struct {
	At       time.Time
	Revision ident.Revision
	Rates    [Kinds]float64
	Errors   float64

	ReadP50, ReadP99   time.Duration
	WriteP50, WriteP99 time.Duration
	SyncP50, SyncP99   time.Duration // of the log
	PeerP99            time.Duration // of round trips to the slowest peer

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
