package space

import (
	"math/rand/v2"
	"testing"
)

// catchUpModel is a full disk that shows the effect of entries only when it is measured.
type catchUpModel struct {
	Facts
	rule           CatchUp
	size, deletion int64 // of the entries that the disk does not show yet
}

// offer reports whether an entry is taken.
func (m *catchUpModel) offer(size, deletion int64) bool {
	v := Decide(&m.Facts)
	if m.size == 0 {
		m.rule.Measured(v)
	}
	if m.rule.Limits(v, true) && !m.rule.Take(v, size, deletion) {
		return false
	}
	m.size, m.deletion = m.size+size, m.deletion+deletion
	return true
}

// measure lets the entries take all that they are estimated to take.
func (m *catchUpModel) measure() {
	m.Disk.Free -= m.size + m.deletion
	m.Disk.Deletion += m.deletion
	m.size, m.deletion = 0, 0
}

// fill offers random entries, and measures at random times, until a measured disk takes no more.
func (m *catchUpModel) fill(random *rand.Rand) {
	largest, keyShare := 1+random.Int64N(100_000), random.Int64N(5)
	for {
		size := largest - random.Int64N(largest/2+1)
		switch measured := m.size == 0; {
		case m.offer(size, size*keyShare) && random.IntN(200) > 0:
		case measured && m.size == 0:
			return
		default:
			m.measure()
		}
	}
}

// A member catches up until between an eighth and two thirds of its reserve are left. It uses the space that is set
// aside only if the quorum needs it (P5).
func TestCatchUp(t *testing.T) {
	for seed := range uint64(200) {
		m := catchUpModel{Facts: usual(115)}
		m.Needed, m.Disk.WasFull = seed%2 == 0, true
		m.fill(rand.New(rand.NewPCG(seed, 0)))
		left, reserve := m.Disk.Free, m.Disk.Reserve
		if !m.Needed {
			left -= m.Disk.Deletion
		}
		if left < reserve/8 || left > reserve*2/3 {
			t.Fatalf("seed %d leaves %d bytes: %+v", seed, left, *m.Disk)
		}
	}
}

// If another program has taken the reserve, a member still catches up with a part of what is left. Without any space it
// takes what its log has room for, and only once.
func TestCatchUpWithoutReserve(t *testing.T) {
	for _, free := range []int64{0, 4} {
		m := catchUpModel{Facts: usual(free)}
		m.Needed = true
		taken := int64(0)
		for ; m.offer(1024, 0); taken += 1024 {
			m.Disk.Free, m.size = max(m.Disk.Free-1024, 0), 0
		}
		if least := max(free*mib/2, entrySlack); taken < least || taken > max(free*mib*3/4, entrySlack) {
			t.Errorf("with %d MiB free, %d bytes were taken", free, taken)
		}
	}
}

// A member that has missed nothing takes the entries before its alarm, whatever its disk has.
func TestOnlyMissedEntriesAreLimited(t *testing.T) {
	f := usual(0)
	var c CatchUp
	if v := Decide(&f); c.Limits(v, false) || !c.Limits(v, true) || !c.Limits(v, false) {
		t.Error("the limit must begin with the first entry that was committed without the member")
	}
}
