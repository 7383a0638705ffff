package record

import (
	"bytes"
	"cmp"
	"slices"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/codec"
)

// A period has room for some dozens of rows, but its calls may have thousands of keys and addresses. Folding keeps the
// rows that are heavy by themselves. It groups the others ever more broadly, and keeps each group as soon as it is
// heavy. So a hot key, one client that writes many keys of a prefix, and many clients that read one key each become one
// row. The literature calls these hierarchical heavy hitters.

type row = holdfastpb.ClientLoad

// A measure is one way in which a row can be heavy.
type measure struct {
	of func(*row) *float32
	// A smaller total counts as this much, so that the only error of a period does not make its row the heaviest.
	least float32
}

var (
	byCalls   = measure{func(r *row) *float32 { return &r.Calls }, 1}
	byErrors  = measure{func(r *row) *float32 { return &r.Errors }, 100}
	byRefused = measure{func(r *row) *float32 { return &r.Refused }, 10}
	byBytes   = measure{func(r *row) *float32 { return &r.Bytes }, 100e3}
	bySeconds = measure{func(r *row) *float32 { return &r.Seconds }, 1}
	byDeleted = measure{func(r *row) *float32 { return &r.Deleted }, 100}
	byAdded   = measure{func(r *row) *float32 { return &r.AddedBytes }, 100e3}
	byWatches = measure{func(r *row) *float32 { return &r.WatchSeconds }, 1000}

	measures = []measure{byCalls, byErrors, byRefused, byBytes, bySeconds, byDeleted, byAdded, byWatches}
)

// total returns the sum of the positive values of a measure.
func (m measure) total(rows []*row) float32 {
	sum := 0.0
	for _, r := range rows {
		sum += float64(max(*m.of(r), 0))
	}
	return float32(sum)
}

// shares returns a function that adds up a row's shares of the totals of rows.
func shares(rows []*row, by []measure) func(*row) float32 {
	totals := make([]float32, len(by))
	for i, m := range by {
		totals[i] = max(m.total(rows), m.least)
	}
	return func(r *row) (sum float32) {
		for i, m := range by {
			sum += max(*m.of(r), 0) / totals[i]
		}
		return sum
	}
}

// A grouping says what the rows of a group have in common.
type grouping struct {
	method, user, address bool
	segments              int // of the key, each of which ends with a slash
}

// Values of grouping.segments that no key reaches.
const (
	allSegments = maxKeyBytes
	wholeKey    = maxKeyBytes + 1 // with what follows the last slash
)

// groupings are tried in this order, from the most telling one.
var groupings = []grouping{
	{true, true, true, wholeKey}, {true, true, true, 3}, {true, true, true, 2}, {true, true, true, 1},
	{true, true, false, wholeKey}, {true, true, false, 2}, {true, true, false, 1},
	{true, true, true, 0}, {true, true, false, 0},
	{true, false, false, 2}, {true, false, false, 1},
	{false, false, true, 0}, {true, false, false, 0},
	{}, // all the rest
}

type groupKey struct{ method, user, address, prefix string }

func (g grouping) keyOf(r *row) (k groupKey) {
	if g.method {
		k.method = r.Method
	}
	if g.user {
		k.user = r.User
	}
	if g.address {
		k.address = r.Address
	}
	end := 0
	for left := g.segments; left > 0 && end < len(r.Key); end++ {
		if r.Key[end] == '/' && end > 0 {
			left--
		}
	}
	if g.segments != wholeKey {
		end = len(wholeSegments(r.Key[:end]))
	}
	k.prefix = string(r.Key[:end])
	return k
}

// groupShares returns for each row the share of its group.
func (g grouping) groupShares(rows []*row, share func(*row) float32) []float32 {
	sums, keys := map[groupKey]float32{}, make([]groupKey, len(rows))
	for i, r := range rows {
		keys[i] = g.keyOf(r)
		sums[keys[i]] += share(r)
	}
	result := make([]float32, len(rows))
	for i, key := range keys {
		result[i] = sums[key]
	}
	return result
}

// heavy reports for each row whether its group deserves a row of its own.
func (g grouping) heavy(rows []*row, share func(*row) float32, minShare float32) []bool {
	result, own := make([]bool, len(rows)), g.groupShares(rows, share)
	withNeighbours := own
	if g.segments == wholeKey {
		// A single key must also stand out among its neighbours. Ten equal keys are better told as their prefix.
		withNeighbours = grouping{g.method, g.user, g.address, allSegments}.groupShares(rows, share)
	}
	for i := range rows {
		result[i] = own[i] >= max(minShare, withNeighbours[i]/3) || g == grouping{}
	}
	return result
}

// fold returns new rows with the same totals (R5), the heaviest first. All but one have at least minShare.
func fold(rows []*row, by []measure, minShare float32) (folded []*row) {
	share, rest := shares(rows, by), slices.Clone(rows)
	for _, g := range groupings {
		heavy := g.heavy(rest, share, minShare)
		groups, light := map[groupKey]*row{}, rest[:0]
		for i, r := range rest {
			if !heavy[i] {
				light = append(light, r)
				continue
			}
			key := g.keyOf(r)
			if groups[key] == nil {
				groups[key] = &row{Method: r.Method, User: r.User, Address: r.Address, Key: r.Key}
				folded = append(folded, groups[key])
			}
			absorb(groups[key], r)
		}
		rest = light
	}
	slices.SortStableFunc(folded, func(a, b *row) int { return cmp.Compare(share(b), share(a)) })
	return folded
}

// foldUntil folds rows ever more coarsely, until they fit or only one is left.
func foldUntil(rows []*row, minShare float32, fits func([]*row) bool) []*row {
	for ; ; minShare *= 1.5 {
		if rows = fold(rows, measures, minShare); len(rows) <= 1 || fits(rows) {
			return rows
		}
	}
}

// absorb adds r to a group, which then names only what both have in common.
func absorb(group, r *row) {
	for _, m := range measures {
		*m.of(group) += *m.of(r)
	}
	if group.Method != r.Method {
		group.Method = ""
	}
	if r.SeveralUsers || group.User != r.User {
		group.User, group.SeveralUsers = "", true
	}
	if r.SeveralAddresses || group.Address != r.Address {
		group.Address, group.SeveralAddresses = "", true
	}
	group.Below = group.Below || r.Below
	if !bytes.Equal(group.Key, r.Key) {
		group.Key, group.Below = wholeSegments(group.Key[:codec.SharedPrefixLen(group.Key, r.Key)]), true
	}
}

// wholeSegments cuts a key after its last slash. A key without segments stays as it is.
func wholeSegments(key []byte) []byte {
	if last := bytes.LastIndexByte(key, '/'); last > 0 {
		return key[:last+1]
	}
	return key
}
