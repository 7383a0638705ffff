// Package clusterapi serves holdfast.v1.Cluster: membership changes of several steps, backups, the audit file, repairs,
// purges and the machine version. cluster.proto describes its methods and messages.
package clusterapi

import (
	"context"

	"holdfast/internal/api/access"
	"holdfast/internal/api/server"
	"holdfast/internal/cluster/integrity"
	"holdfast/internal/cluster/maintenance"
	"holdfast/internal/cluster/node"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/listener"
)

// Integrity guards the member's state. All methods may be called from any goroutine.
type Integrity interface {
	// Quarantine returns why the member refuses reads and writes. It is empty if the member serves them.
	Quarantine() string
	// Repair fetches the member's state from the other members, and ends the quarantine.
	Repair(ctx context.Context) (integrity.Repaired, error)
}

// Options are the parts of the member that only this service uses.
type Options struct {
	// Integrity reports whether the member's state is right, and repairs it.
	Integrity Integrity
	// RepairMember makes another member in quarantine fetch its state again. It may be nil.
	RepairMember func(ctx context.Context, member uint64) error
	// Purge removes compacted values from the member's files. It also returns a sentence for each thing
	// that may still hold them. It may be nil.
	Purge func(context.Context) (maintenance.Purged, []string, error)
	// VersionStatus returns the machine version of the cluster and what its members support. It may be nil.
	VersionStatus func() node.VersionStatus
}

// Service has the handlers.
type Service struct {
	holdfastpb.UnimplementedClusterServer
	host    *server.Host
	o       Options
	backups *listener.Limiter
}

// Register adds the service to a server.
func Register(host *server.Host, o Options) *Service {
	service := &Service{host: host, o: o, backups: host.NewTransferLimiter("backups")}
	host.Register(&holdfastpb.Cluster_ServiceDesc, service, server.Rules{
		"Change": {Policy: access.Admin, Majority: true, Audited: true, About: "the membership change",
			Operation: "changed the membership"},
		"Roles":  {Policy: access.AnyUser, Majority: true, About: "the request for the roles"},
		"Repair": {Policy: access.Admin, Learner: true, Operation: "repaired a member"},
		"Purge": {Policy: access.Admin, Learner: true, State: true,
			Operation: "purged deleted values"},
		"Backup":         {Policy: access.Admin, State: true, About: "the request for a backup"},
		"ConfirmBackup":  {Policy: access.Admin, State: true, About: "the confirmation of a backup"},
		"Audit":          {Policy: access.Admin, Learner: true, About: "the request for the audit file"},
		"Hash":           {Policy: access.Admin, State: true},
		"MachineVersion": {Policy: access.AnyUser, Learner: true},
		"RaiseMachineVersion": {Policy: access.Admin, Majority: true, Audited: true,
			Operation: `ran "upgrade finish"`}, // which may have had nothing to do
	})
	return service
}
