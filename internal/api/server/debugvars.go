package server

import (
	"encoding/json"
	"expvar"
	"net/http"
)

// serveDebugVars serves the variables of package expvar without the command line. That may hold a password, and this
// path needs no login.
func serveDebugVars(w http.ResponseWriter, _ *http.Request) {
	variables := map[string]json.RawMessage{}
	expvar.Do(func(v expvar.KeyValue) {
		if v.Key != "cmdline" {
			variables[v.Key] = json.RawMessage(v.Value.String())
		}
	})
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	_ = json.NewEncoder(w).Encode(variables) // it fails only if the client has gone
}
