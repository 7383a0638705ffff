package jsonapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// errorBody is the body of an error response. Newer clients read message and code, older ones error.
type errorBody struct {
	Error   string     `json:"error"`
	Code    codes.Code `json:"code"`
	Message string     `json:"message"`
}

// writeError answers a request that has failed.
func writeError(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, _ *http.Request, err error) {
	var routed *runtime.HTTPStatusError
	if errors.As(err, &routed) {
		s := status.Convert(routed.Err)
		writeErrorBody(w, routed.HTTPStatus, s.Code(), s.Message())
		return
	}
	s := status.Convert(err)
	setRetryAfter(w, err)
	writeErrorBody(w, runtime.HTTPStatusFromCode(s.Code()), s.Code(), s.Message())
}

// setRetryAfter sets the header Retry-After if err says that the request had no effect and may be repeated.
func setRetryAfter(w http.ResponseWriter, err error) {
	var refusal interface{ RetryAfter() time.Duration }
	if errors.As(err, &refusal) {
		w.Header().Set("Retry-After", strconv.Itoa(int(refusal.RetryAfter().Seconds())))
	}
}

// writeErrorBody writes an errorBody with the HTTP status answer.
func writeErrorBody(w http.ResponseWriter, answer int, code codes.Code, message string) {
	b, err := json.Marshal(errorBody{message, code, message})
	if err != nil {
		http.Error(w, message, answer)
		return
	}
	h := w.Header()
	h.Del("Trailer")
	h.Del("Transfer-Encoding")
	h.Set("Content-Type", "application/json")
	if code == codes.Unauthenticated {
		h.Set("WWW-Authenticate", message)
	}
	w.WriteHeader(answer)
	_, _ = w.Write(b)
}
