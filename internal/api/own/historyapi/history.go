// Package historyapi serves holdfast.v1.History, which reads past versions of keys. They come from the store, or from
// the archive, which keeps history that the store has compacted. The budget limits the memory of all large answers.
package historyapi

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/access"
	"holdfast/internal/api/rpcerror"
	"holdfast/internal/api/server"
	"holdfast/internal/cluster/revtime"
	"holdfast/internal/feature/audit/history"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/listener"
	"holdfast/internal/state/command"
)

// Service has the handlers.
type Service struct {
	holdfastpb.UnsafeHistoryServer
	host    *server.Host
	times   *revtime.Index
	archive *history.Archive
	slots   *listener.Limiter // limits calls of Keys
}

// Register adds the service to a server. times says when revisions were made. archived is nil without an archive.
func Register(host *server.Host, times *revtime.Index, archived *history.Archive) {
	slots := host.NewTransferLimiter("reads of past keys")
	service := &Service{host: host, times: times, archive: archived, slots: slots}
	host.Register(&holdfastpb.History_ServiceDesc, service, server.Rules{
		"Versions": {Policy: access.ByRequest, State: true, About: "the request for versions"},
		"Keys":     {Policy: access.ByRequest, State: true, About: "the request for keys"},
		"Archive":  {Policy: access.Admin, Learner: true},
	})
}

// Versions serves History.Versions: it streams a page of the past versions of a key or an interval.
func (h *Service) Versions(
	r *holdfastpb.VersionsRequest, stream grpc.ServerStreamingServer[holdfastpb.VersionsResponse],
) error {
	return h.serve(stream.Context(), command.NewInterval(r.Key, r.RangeEnd), func(past *history.Reader, header *holdfastpb.ResponseHeader, progress func()) error {
		// The page is collected before its first part is sent, so it needs a share of the memory budget for large
		// responses. The client then has a limited time to read it.
		kv := past.View.Store()
		total, _ := kv.AnswerBudget()
		release, err := kv.Reserve(stream.Context(), min(history.PageBytes, total/4))
		if err != nil {
			return err
		}
		defer release()
		var stopDeadline func()
		defer func() {
			if stopDeadline != nil {
				stopDeadline()
			}
		}()
		return past.Versions(stream.Context(), r, func(part *holdfastpb.VersionsResponse) error {
			if stopDeadline == nil {
				stopDeadline = h.host.StartReadDeadline(stream.Context(), history.PageBytes)
			}
			part.Header = header
			defer progress()
			return stream.Send(part)
		})
	})
}

// Keys serves History.Keys: it streams the keys of an interval as they were in the past. Few such calls run at a time.
func (h *Service) Keys(r *holdfastpb.KeysRequest, stream grpc.ServerStreamingServer[holdfastpb.KeysResponse]) error {
	releaseSlot, err := h.slots.Acquire(stream.Context())
	if err != nil {
		return err
	}
	defer releaseSlot()
	return h.serve(stream.Context(), command.NewInterval(r.Key, r.RangeEnd), func(past *history.Reader, header *holdfastpb.ResponseHeader, progress func()) error {
		return past.Keys(stream.Context(), r, func(part *holdfastpb.KeysResponse) error {
			part.Header = header
			defer progress()
			return stream.Send(part)
		})
	})
}

// serve authorises a request for the history of keys, and calls respond. A caller who may read keys now may read
// their history. respond must call progress after each send, or the call times out.
func (h *Service) serve(
	ctx context.Context, iv command.Interval,
	respond func(reader *history.Reader, header *holdfastpb.ResponseHeader, progress func()) error,
) error {
	if err := h.host.RefuseRead(ctx); err != nil {
		return err
	}
	view, err := h.host.AuthorisedView(ctx, iv)
	if err != nil {
		return err
	}
	return h.host.SendWithIdleTimeout("history", view.Close, func(progress func()) error {
		reader := &history.Reader{View: view, Clock: h.times, Archive: h.archive}
		err := respond(reader, h.host.Header(view.Revision()), progress)
		switch {
		case errors.Is(err, history.ErrRequest):
			return status.Error(codes.InvalidArgument, err.Error())
		case errors.Is(err, history.ErrUnknown) && archive.IsUnusable(err):
			return status.Error(codes.FailedPrecondition, err.Error())
		case errors.Is(err, history.ErrUnknown):
			return rpcerror.Mistake{Counted: codes.OutOfRange, Text: err.Error()}
		}
		return err
	})
}

// Archive serves History.Archive: it describes the archive. Without one the response has only a header.
func (h *Service) Archive(ctx context.Context, r *holdfastpb.ArchiveRequest) (*holdfastpb.ArchiveResponse, error) {
	m := &holdfastpb.ArchiveResponse{}
	if h.archive != nil {
		var err error
		if m, err = h.archive.Describe(ctx, r.Contents); err != nil {
			return nil, status.Errorf(codes.Unavailable, "the archive cannot be read: %v", err)
		}
	}
	m.Header = h.host.CurrentHeader()
	return m, nil
}
