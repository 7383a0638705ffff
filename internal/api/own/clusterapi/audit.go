package clusterapi

import (
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/feature/audit/auditlog"
	"holdfast/internal/feature/audit/auditor"
	"holdfast/internal/holdfastpb"
)

// Audit serves Cluster.Audit. It first sends the line count and hash chain (the mark) that the cluster has recorded for
// each member's audit file, with which a client can verify the files. Then it streams this member's file.
func (c *Service) Audit(r *holdfastpb.AuditRequest, stream grpc.ServerStreamingServer[holdfastpb.AuditResponse]) error {
	first := &holdfastpb.AuditResponse{Member: uint64(c.host.Node.MemberID())}
	for _, m := range c.host.Audit.Marks() {
		first.Marks = append(first.Marks, &holdfastpb.AuditMark{Member: uint64(m.Member), Line: m.Lines, Chain: m.Chain})
	}
	if err := stream.Send(first); err != nil || r.OnlyMarks {
		return err
	}
	var period auditlog.Period
	if r.Since != 0 {
		period.Since = time.UnixMilli(r.Since)
	}
	if r.Until != 0 {
		period.Until = time.UnixMilli(r.Until)
	}
	err := c.host.Audit.Lines(stream.Context(), period, r.Follow, func(text []byte) error {
		return stream.Send(&holdfastpb.AuditResponse{Lines: text})
	})
	if _, known := status.FromError(err); known {
		return err
	}
	if errors.Is(err, auditor.ErrNoFile) {
		return rpcerror.Mistake{Counted: codes.NotFound, Text: err.Error()}
	}
	return status.Error(codes.FailedPrecondition, err.Error())
}
