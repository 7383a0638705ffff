package jsonapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/requestmem"
	"holdfast/internal/cluster/health"
	"holdfast/internal/lib/clientkind"
)

// errorBody is the body of an error response. Newer clients read message and code, older ones error.
type errorBody struct {
	Error   string     `json:"error"`
	Code    codes.Code `json:"code"`
	Message string     `json:"message"`
}

// writeError answers a request that has failed.
func writeError(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
	if routed, ok := errors.AsType[*runtime.HTTPStatusError](err); ok {
		s := status.Convert(routed.Err)
		writeErrorBody(w, routed.HTTPStatus, s.Code(), s.Message())
		return
	}
	s := restoreCode(status.Convert(err))
	prepareError(w, r, err)
	writeErrorBody(w, runtime.HTTPStatusFromCode(s.Code()), s.Code(), s.Message())
}

// restoreCode gives "too many requests" its own code. Whatever fails while a body is decoded arrives as
// InvalidArgument, with only its text. Clients would take that for a wrong request, and not try again.
func restoreCode(s *status.Status) *status.Status {
	if s.Message() == requestmem.ErrTooMany.Error() {
		return status.New(codes.ResourceExhausted, s.Message())
	}
	return s
}

// prepareError sets the headers of a response that reports err, or closes the connection instead.
func prepareError(w http.ResponseWriter, r *http.Request, err error) {
	if isClientStream(r.URL.Path) && r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close") // net/http panics if it reuses a full-duplex connection with an unread body
	}
	if strings.HasPrefix(r.UserAgent(), clientkind.PatroniAgent) && health.IsRefusal(err.Error()) {
		// Patroni 3 tries another member only if the connection fails. After 503 it stays, and demotes its primary.
		panic(http.ErrAbortHandler)
	}
}

// writeErrorBody writes an error as JSON, with its gRPC code and message.
func writeErrorBody(w http.ResponseWriter, httpStatus int, code codes.Code, message string) {
	b, _ := json.Marshal(errorBody{message, code, message}) // texts and a number always have an encoding
	h := w.Header()
	h.Del("Trailer")
	h.Del("Transfer-Encoding")
	h.Set("Content-Type", "application/json")
	if code == codes.Unauthenticated {
		h.Set("WWW-Authenticate", message)
	}
	w.WriteHeader(httpStatus)
	_, _ = w.Write(b)
}
