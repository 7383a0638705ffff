// Package holdfastpb has the gRPC clients and messages of two services that etcd lacks. Browse lists the key tree,
// leases and locks. History reads earlier versions of keys. The files browse.proto and history.proto in
// internal/holdfastpb describe their methods and fields.
//
// The services share the port, the TLS settings and the login of etcd's API, so the connection of a clientv3.Client
// serves them too:
//
//	history := holdfastpb.NewHistoryClient(client.ActiveConnection())
package holdfastpb

import (
	"google.golang.org/grpc"

	pb "holdfast/internal/holdfastpb"
)

// NewBrowseClient returns a client of holdfast.v1.Browse.
func NewBrowseClient(conn grpc.ClientConnInterface) BrowseClient { return pb.NewBrowseClient(conn) }

// NewHistoryClient returns a client of holdfast.v1.History.
func NewHistoryClient(conn grpc.ClientConnInterface) HistoryClient { return pb.NewHistoryClient(conn) }
