package doctor

import "slices"

// adviceDiverged lets the operator choose between two histories. Each may have acknowledged writes that the other
// lacks.
const adviceDiverged = "This happens when members return from disk copies of different ages. " +
	"This member's copy may be the older or the newer one. " +
	"Stop this member, and save its data: \"holdfast snapshot export DIRECTORY diverged.db\".\n" +
	"To keep this member's history, back up the others and stop them. Move their data directories away. " +
	"Start this member once with --force-new-cluster, and let the others join it empty. " +
	"Without --peers, each of them must be added as a new member first.\n" +
	"To keep the history of the others, move this member's data directory away, and replace it like a member " +
	"whose disk is lost. If the others have no quorum, first start one of them with --force-new-cluster."

// diverged reports whether the member has committed entries that a leader lacks. It then takes no part in Raft.
func (m *endpointState) diverged() bool { return m.metrics.on("holdfast_diverged") }

// withoutDiverged returns the members whose terms, indexes and hashes can be compared.
func withoutDiverged(members []*endpointState) []*endpointState {
	return slices.DeleteFunc(slices.Clone(members), (*endpointState).diverged)
}
