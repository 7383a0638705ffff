package ident

import (
	"slices"
	"strconv"
)

// ID is the id of a cluster, a member or a data directory in a message, where it is hexadecimal text.
type ID uint64

func (i ID) String() string { return strconv.FormatUint(uint64(i), 16) }

// MarshalText implements encoding.TextMarshaler.
func (i ID) MarshalText() ([]byte, error) { return []byte(i.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (i *ID) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 16, 64)
	*i = ID(n)
	return err
}

// History is what a data directory tells about the history that it is part of. Its JSON is part of GET /peers.
type History struct {
	Cluster ID `json:"cluster,omitempty"` // 0 for an empty directory
	// Member is 0 while the member is starting. It then tells only its cluster and the newest lineage that it knows.
	Member ID `json:"member,omitempty"`
	// Incarnation is that of the directory. Met has those of other members by their ids, as they were at the first
	// contact.
	Incarnation ID        `json:"incarnation,omitempty"`
	Met         map[ID]ID `json:"met,omitempty"`
	Lineage
	// NoData says that the member was admitted, but has received neither a store nor an entry.
	NoData bool `json:"noData,omitempty"`

	// Partial says that the lineage has only its last recovery, as in a hello.
	Partial bool `json:"-"`
	// Began is the state with which the directory's cluster was bootstrapped. Only a hello tells it.
	Began FirstState `json:"-"`
}

// FirstState is the state of a store before the first entry of the log. The zero value is unknown.
type FirstState uint8

// The first states.
const (
	BeganEmpty FirstState = iota + 1
	BeganRestored
)

// Relation says how one history relates to another.
type Relation uint8

const (
	// Unknown means that one side has told too little. It stops nobody.
	Unknown Relation = iota
	// Same means that nothing tells the two histories apart.
	Same
	// Replaces means that "holdfast recover" has made the first history from the second.
	Replaces
	// Replaced is the reverse of Replaces.
	Replaced
	// Foreign means that the histories differ, and that neither has replaced the other.
	Foreign
)

func (r Relation) String() string {
	return [...]string{"unknown", "same", "replaces", "replaced", "foreign"}[r]
}

// Relate returns how the history own relates to that of peer. The hello, the survey, "holdfast recover" and the doctor
// all decide by it. Swapping the arguments swaps Replaces and Replaced, and changes no other result.
// docs/dev/histories.md gives the reasons.
func Relate(own, peer History) Relation {
	switch {
	case own.Cluster == 0 || peer.Cluster == 0:
		return Unknown
	case own.Cluster != peer.Cluster:
		return Foreign
	case own.Last() == peer.Last():
		if own.KnowsAnother(peer) || peer.KnowsAnother(own) || own.beganApart(peer) {
			return Foreign
		}
		return Same
	case own.Partial || peer.Partial:
		return Unknown
	case own.replaces(peer):
		return Replaces
	case peer.replaces(own):
		return Replaced
	case own.Member == 0 || peer.Member == 0:
		return Unknown
	}
	return Foreign
}

// KnowsAnother reports whether h knows the member of peer by another data directory.
func (h History) KnowsAnother(peer History) bool {
	known := h.Met[peer.Member]
	if h.Member == peer.Member {
		known = h.Incarnation
	}
	return known != 0 && peer.Incarnation != 0 && known != peer.Incarnation
}

// beganApart reports whether two directories that have never met began with different states. Raft cannot see that,
// because the first state is not in the log. They would apply the same entries to different stores.
func (h History) beganApart(peer History) bool {
	met := h.Met[peer.Member] != 0 || peer.Met[h.Member] != 0
	return !met && h.Began != 0 && peer.Began != 0 && h.Began != peer.Began
}

// replaces reports whether a recovery in the lineage of h has replaced old. A starting member replaces nothing, because
// it may tell a lineage that it has only heard of.
func (h History) replaces(old History) bool {
	n := len(old.Recoveries)
	if h.Member == 0 || len(h.Recoveries) <= n || !slices.Equal(h.Recoveries[:n], old.Recoveries) {
		return false
	}
	// Every cluster begins with the empty lineage, also one that got the same id from its flags. So the first recovery
	// replaces only a directory that is or has met one of its origins. A newcomer that has met nobody has no such
	// proof. It may yield without one, because it has no data to lose.
	isOrigin := func(incarnation uint64) bool { return slices.Contains(h.Origins, incarnation) }
	return n > 0 || slices.ContainsFunc(old.Known(), isOrigin) || old.NoData && len(old.Met) == 0
}

// Known returns the incarnation of the directory and those that it has met, sorted.
func (h History) Known() []uint64 {
	known := []uint64{uint64(h.Incarnation)}
	for _, incarnation := range h.Met {
		known = append(known, uint64(incarnation))
	}
	slices.Sort(known)
	return known
}
