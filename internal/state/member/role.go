package member

import "slices"

// List is the list of --peers or --peers-file.
type List struct {
	URLs   []string // sorted
	Marked []string // those of URLs that are marked as observers
}

// Founders returns the peer URLs that bootstrap a new cluster: those without a mark.
func (l List) Founders() []string {
	return slices.DeleteFunc(slices.Clone(l.URLs), func(url string) bool { return slices.Contains(l.Marked, url) })
}

// Observers returns the listed peer URLs whose role is observer. all has the current and the removed members. A mark
// counts only for a URL that none of them has had, so an outdated list never undoes a change of roles or a recovery.
func (l List) Observers(all []Member) []string {
	return slices.DeleteFunc(slices.Clone(l.URLs), func(url string) bool {
		observer := slices.Contains(l.Marked, url)
		for _, m := range all {
			if !slices.Contains(m.PeerURLs, url) {
				continue
			}
			if observer = m.Observer; !m.Removed {
				break
			}
		}
		return !observer
	})
}

// passRoleOn gives the role of a member that has just been removed to the earlier members at its peer URLs. Records
// have no order in time, so the last role of a URL could not be found otherwise.
func passRoleOn(all []Member, last Member) {
	for i, m := range all {
		if m.Removed && m.In(last.PeerURLs) {
			all[i].Observer = last.Observer
		}
	}
}

// KeepVoters returns the records that change when only the peer URLs in voters keep the role voter. It concerns only
// removed members, whose successors then get that role.
func KeepVoters(all []Member, voters []string) (changed []Member) {
	for _, m := range all {
		if observer := !m.In(voters); m.Removed && m.Observer != observer {
			m.Observer = observer
			changed = append(changed, m)
		}
	}
	return changed
}
