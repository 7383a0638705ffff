package space

// CatchUp decides which entries a full member takes after the others have gone on without it. They may be more than
// fit, and they arrive faster than the disk shows their effect. So they are charged in advance, up to half of
// Verdict.CatchUpRoom. The charges are estimates and too high, so they are dropped whenever a measurement includes
// them. That ends at a floor, and so the member keeps about half of that floor for its own work.
//
// The zero value is ready. The caller resets it when the member has space, or has applied an alarm.
type CatchUp struct {
	begun   bool
	charged int64
	most    int64 // the greatest Verdict.CatchUpRoom so far
}

// Limits reports whether an entry needs Take. committed says that the others have committed it without this member.
//
// A member that has missed nothing takes every entry, as those that precede its own alarm. It could not refuse them
// without stopping the cluster, and the leader's disk bounds them.
func (c *CatchUp) Limits(v Verdict, committed bool) bool {
	c.begun = c.begun || committed || v.LeftBehind || v.replacing // the last raises no alarm that would stop the leader
	return c.begun
}

// Measured tells c that the measurement behind v includes all entries taken so far.
func (c *CatchUp) Measured(v Verdict) {
	c.most = max(c.most, v.CatchUpRoom)
	if floor := min(v.reserve, c.most) / 2; v.CatchUpRoom-v.unflushed >= max(floor, entrySlack) {
		c.charged = 0
	}
}

// Take reports whether an entry of this size fits, and then charges it. deletion is what the deletion of the keys that
// it puts would take.
func (c *CatchUp) Take(v Verdict, size, deletion int64) bool {
	cost := size + deletion // a key takes about as much space as its deletion
	if !v.needed {
		cost += deletion // which is set aside too
	}
	if c.charged+cost > entrySlack+v.CatchUpRoom/2 {
		return false
	}
	c.charged += cost
	return true
}
