package server_test

import (
	"context"

	"holdfast/internal/api/own"
	"holdfast/internal/api/own/clusterapi"
	"holdfast/internal/api/server"
	"holdfast/internal/cluster/node"
	"holdfast/internal/holdfastpb"
)

func init() { server.RegisterOwn = registerOwn }

func registerOwn(host *server.Host) {
	var o own.Options
	o.Cluster.Integrity, _ = host.Node.(clusterapi.Integrity)
	o.Cluster.VersionStatus = func() (none node.VersionStatus) { return none }
	o.Overview.ArchiveKeys = func(context.Context) (*holdfastpb.ArchiveKeysResponse, error) {
		return &holdfastpb.ArchiveKeysResponse{}, nil
	}
	o.Overview.Overview = func(context.Context) (*holdfastpb.OverviewResponse, error) {
		return &holdfastpb.OverviewResponse{}, nil
	}
	own.Register(host, o)
}
