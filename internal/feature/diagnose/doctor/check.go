package doctor

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"holdfast/internal/cluster/quorum"
	"holdfast/internal/lib/shell"
)

// checkAll derives the findings from the facts, which the endpoints have answered. It sends no requests. In this file,
// r.add takes the id of a finding, and then pairs of a placeholder and its text.
func checkAll(f *facts) *findingList {
	r := &findingList{connectionFlags: f.connectionFlags, names: f.namesByEndpoint(), shape: f.shape()}
	for _, m := range f.endpoints {
		if m.diverged() {
			r.add("diverged", "name", f.nameAt(m)) // that explains whatever else fails there
			continue
		}
		f.checkConnection(r, m)
		if len(f.responding()) == 0 { // a member that cannot serve refuses logins, but its metrics say why
			f.checkFault(r, m)
		}
	}
	f.checkQuorum(r)
	members := withoutDiverged(f.responding())
	f.compareMembers(r, members)
	f.checkMoved(r, members)
	f.checkHealth(r, f.withoutObservers(members))
	f.checkObservers(r, members)
	f.checkAddresses(r)
	f.checkSecrets(r, members)
	f.checkKeys(r)
	f.checkBackups(r)
	f.checkPeerLists(r, members)
	f.checkCopies(r)
	f.checkRoomToStart(r)
	for _, m := range members {
		f.checkOwnState(r, m)
		f.checkCrashes(r, m)
	}
	f.checkContent(r)
	f.checkTokens(r, members)
	checkTenants(r, members)
	r.sorted()
	return r
}

// groupBy groups the members by what valueOf returns. It returns the distinct values, sorted, and a text that lists each with its
// endpoints: "A (x and y), B (z)".
func groupBy(members []*endpointState, valueOf func(*endpointState) string) (values []string, text string) {
	by := map[string][]string{}
	for _, m := range members {
		v := valueOf(m)
		if by[v] == nil {
			values = append(values, v)
		}
		by[v] = append(by[v], m.endpoint)
	}
	slices.Sort(values)
	var parts []string
	for _, v := range values {
		parts = append(parts, v+" ("+strings.Join(by[v], " and ")+")")
	}
	return values, strings.Join(parts, ", ")
}

func (m *endpointState) term() string    { return fmt.Sprint(m.status.RaftTerm) }
func (m *endpointState) cluster() string { return fmt.Sprintf("%x", m.status.Header.ClusterId) }

// checkQuorum reports endpoints that do not answer, and a missing quorum.
func (f *facts) checkQuorum(r *findingList) {
	given, silent := []string{}, 0
	for _, m := range f.endpoints {
		given = append(given, m.endpoint)
		if m.unreachable() && !m.cannotServe() {
			silent++
		}
	}
	if silent == len(f.endpoints) {
		r.addAdvised("no-endpoint-answers", f.adviceWithoutAnswers(), "endpoints", strings.Join(given, ", "))
	}
	for _, m := range f.endpoints {
		if !m.unreachable() {
			continue
		}
		if f.hasMoved(fmt.Sprintf("%x", m.advertiserID)) {
			continue // its old client URL; it publishes the new one when it reaches a quorum
		}
		if m.advertisedBy != "" && f.stateOf(m.advertiserID) != nil {
			r.add("advertised-unreachable", "name", m.advertisedBy, "url", m.endpoint, "cause", m.err.Error())
			continue
		}
		f.addSilent(r, m)
	}
	for _, member := range f.members {
		const cause = "it has not run yet, or has not reached the others"
		if len(member.ClientURLs) == 0 && !f.runs(member) && !f.addSilentObserver(r, member, cause) {
			r.add("member-silent", "endpoint", strings.Join(member.PeerURLs, " and "), "cause", cause)
		}
	}
	voters, missing := f.votes()
	if answering := voters - len(missing); voters > 0 && !f.judgeQuorum().MayServe() {
		count := fmt.Sprint(answering)
		if answering > 0 {
			count = "Only " + count
		}
		needed := english.Plural(quorum.Needed(voters), "is", "are")
		f.addNoQuorum(r, "no-quorum", "answering", count, "voters", fmt.Sprint(voters), "quorum", needed)
	}
}

// compareMembers reports members that differ in cluster, term, version, hash, clock or progress, and even voter counts.
func (f *facts) compareMembers(r *findingList, members []*endpointState) {
	foreign := f.checkHistories(r, members) || f.checkForeignPeers(r, members)
	if ids, text := groupBy(members, (*endpointState).cluster); len(ids) > 1 {
		r.add("cluster-mismatch", "clusters", text)
		return // members of different clusters cannot be compared further
	}
	if foreign {
		return
	}
	if terms, text := groupBy(f.withoutObservers(members), (*endpointState).term); len(terms) > 1 {
		r.add("terms-differ", "terms", text)
	}
	if versions, text := groupBy(members, func(m *endpointState) string { return m.status.Version }); len(versions) > 1 {
		r.add("versions-differ", "versions", text)
	}
	hashed := slices.DeleteFunc(slices.Clone(members), func(m *endpointState) bool { return m.hash == nil })
	if hashes, text := groupBy(hashed, func(m *endpointState) string { return fmt.Sprintf("%08x", m.hash.Hash) }); len(hashes) > 1 {
		r.add("hash-differs", "revision", fmt.Sprint(f.hashRev), "hashes", text)
	}
	if voters, _ := f.votes(); voters > 0 && voters%2 == 0 && !f.voters().Joint() {
		r.add("even-voters", "voters", fmt.Sprint(voters), "fewer", fmt.Sprint(voters-1))
	}
	checkMachineVersion(r, members)
	f.checkClocks(r, members)
	f.checkLag(r, members)
}

// machineVersions returns the cluster's machine version (the feature level that it has enabled), and the newest that
// all members support. A member may lag, so the highest values count.
func machineVersions(members []*endpointState) (version, supported uint32) {
	for _, m := range members {
		has := m.metrics.value("holdfast_machine_version")
		can := m.metrics.value("holdfast_machine_version_supported")
		version, supported = max(version, uint32(has)), max(supported, uint32(can))
	}
	return version, supported
}

// checkMachineVersion reminds of an upgrade that is not finished.
func checkMachineVersion(r *findingList, members []*endpointState) {
	if version, supported := machineVersions(members); supported > version {
		r.add("upgrade-unfinished", "version", fmt.Sprint(version), "supported", fmt.Sprint(supported))
	}
}

// checkClocks reports clocks that are too far apart, each pair once. It uses the offsets that the members measure between each
// other. If there are none, it compares the Date headers of their HTTP answers with this machine's clock.
func (f *facts) checkClocks(r *findingList, members []*endpointState) {
	measured := false
	reported := map[string]bool{}
	for _, m := range members {
		for _, peer := range m.metrics.values("holdfast_peer_clock_offset_seconds", "To") {
			measured = true
			offset := m.metrics.value("holdfast_peer_clock_offset_seconds", "To", peer)
			apart := time.Duration(math.Abs(offset) * float64(time.Second))
			one, other := "member "+f.nameByID(m.id), "member "+f.peerName(m, peer)
			if apart > f.limits.ClockOffset && !reported[other+one] {
				reported[one+other] = true
				r.add("clocks-apart", "one", one, "other", other, "apart", formatDuration(apart))
			}
		}
	}
	if measured {
		return
	}
	const here = "this machine"
	for _, m := range members {
		// The date is truncated to a second, and the answer may have been delayed.
		if apart := m.clockOffset.Abs(); m.hasDate && apart > f.limits.ClockOffset+2*time.Second {
			r.add("clocks-apart", "one", m.endpoint, "other", here, "apart", formatDuration(apart.Round(time.Second)))
		}
	}
}

// checkLag reports members that are behind the others or their own log, and learners that could be promoted.
func (f *facts) checkLag(r *findingList, members []*endpointState) {
	highest := highestApplied(members)
	for _, m := range members {
		behind := int64(highest - m.status.RaftAppliedIndex)
		switch {
		case f.observes(m.id): // checkObservers reports it
		case m.status.IsLearner && behind > f.limits.Lag:
			r.add("learner-behind", "endpoint", m.endpoint, "entries", fmt.Sprint(behind))
		case m.status.IsLearner:
			if up := f.uptime(m); up >= f.limits.LearnerMaxAge && up > 0 && len(members) > 1 {
				r.add("learner-ready", "endpoint", m.endpoint, "period", formatDuration(up))
			}
		case behind > f.limits.Lag:
			r.add("member-lagging", "endpoint", m.endpoint, "entries", fmt.Sprint(behind))
		}
		if waiting := int64(m.status.RaftIndex) - int64(m.status.RaftAppliedIndex); waiting > f.limits.Unapplied {
			r.add("apply-behind", "endpoint", m.endpoint, "entries", fmt.Sprint(waiting))
		}
	}
}

func highestApplied(members []*endpointState) (index uint64) {
	for _, m := range members {
		index = max(index, m.status.RaftAppliedIndex)
	}
	return index
}

// uptime returns how long a member has been running, or 0 if it is unknown.
func (f *facts) uptime(m *endpointState) time.Duration {
	start, ok := m.metrics.get("process_start_time_seconds")
	if !ok {
		return 0
	}
	return max(0, f.now.Sub(time.Unix(0, int64(start*float64(time.Second)))))
}

// checkContent reports an empty root password, too many leases, and oversized values.
func (f *facts) checkContent(r *findingList) {
	if f.emptyRoot {
		r.add("root-without-password")
	}
	if f.leases > f.limits.Leases {
		r.add("many-leases", "leases", fmt.Sprint(f.leases))
	}
	checkValues(r, f.large, f.limits)
}

// checkTokens reports many simple tokens. All members store the same ones, so there is one finding at most.
func (f *facts) checkTokens(r *findingList, members []*endpointState) {
	most := 0
	for _, m := range members {
		most = max(most, int(m.metrics.value("holdfast_simple_tokens")))
	}
	if most > f.limits.Tokens {
		r.add("many-tokens", "tokens", fmt.Sprint(most))
	}
}

func checkValues(r *findingList, large []largeValue, limits Limits) {
	slices.SortStableFunc(large, func(a, b largeValue) int { return cmp.Compare(b.size, a.size) })
	for _, v := range large {
		r.add("oversized-value", "key", fmt.Sprintf("%q", v.key), "size", shell.Size(v.size), "limit", shell.Size(int64(limits.ValueBytes)))
	}
}

func formatDuration(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%d days", d/(24*time.Hour))
	case d >= time.Hour:
		return fmt.Sprintf("%.1f hours", d.Hours())
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", d/time.Minute)
	case d >= 10*time.Second:
		return fmt.Sprintf("%d seconds", d/time.Second)
	case d >= 10*time.Millisecond:
		return d.Round(time.Millisecond).String()
	}
	return d.Round(time.Microsecond).String()
}
