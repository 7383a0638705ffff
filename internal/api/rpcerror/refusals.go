package rpcerror

import (
	"cmp"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cluster/health"
	"holdfast/internal/cluster/tenancy"
)

// ErrTryAnother has clientv3 repeat the call at another member, even if it is a write.
var ErrTryAnother = status.Error(codes.Unavailable, health.RefusalText)

// IsDenial reports whether a request was refused because of who has sent it.
func IsDenial(err error) bool {
	code := status.Code(err)
	return code == codes.PermissionDenied || code == codes.Unauthenticated ||
		errors.Is(err, rpctypes.ErrGRPCUserEmpty) || errors.Is(err, rpctypes.ErrGRPCAuthOldRevision)
}

// Mistake is a caller's request for something that is not there, such as a past that is not kept. The caller gets
// FailedPrecondition, as from earlier releases. Alerts take that code for a failure, so another is counted.
type Mistake struct {
	Code    codes.Code // what the caller gets instead, unless it is OK
	Counted codes.Code
	Text    string
}

func (e Mistake) Error() string { return e.GRPCStatus().Err().Error() }

// GRPCStatus returns what the caller gets.
func (e Mistake) GRPCStatus() *status.Status {
	return status.New(cmp.Or(e.Code, codes.FailedPrecondition), e.Text)
}

// AtLimit returns the error for a request beyond a limit of a tenant. That is no failure of the cluster.
func AtLimit(r *tenancy.Refusal) error {
	return Mistake{Code: codes.ResourceExhausted, Counted: codes.OutOfRange, Text: status.Convert(Status(r)).Message()}
}

// IsAtLimit reports whether err comes from AtLimit.
func IsAtLimit(err error) bool {
	mistake, ok := errors.AsType[Mistake](err)
	return ok && mistake.Code == codes.ResourceExhausted
}

// Unimplemented returns the error for a method that this version does not serve.
func Unimplemented(service, name string) error {
	return status.Errorf(codes.Unimplemented, "this version of Holdfast does not serve %s/%s", service, name)
}

// RejectUnknownFields returns an error if a request has fields that this version does not know, so that a newer
// client's option is not silently ignored. what names the request.
func RejectUnknownFields(what string, m proto.Message) error {
	if len(m.ProtoReflect().GetUnknown()) == 0 {
		return nil
	}
	return status.Errorf(codes.InvalidArgument, "%s has fields that this version of Holdfast does not know", what)
}
