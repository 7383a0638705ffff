package console

import (
	"cmp"
	"net/http"
	"path"
	"sync"

	"holdfast/internal/api/manual"
	"holdfast/internal/api/server"
	"holdfast/internal/feature/diagnose/doctor"
)

const manualPath = "/console/manual/"

// manualPolicy replaces contentSecurityPolicy. The manual may make no calls, but its search is a form, and its
// drawings contain their styles. It shows nothing that users have stored.
const manualPolicy = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self'; " +
	"base-uri 'none'; form-action 'self'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

// manualAssets returns the files of the manual by their names. The first request renders them (C8).
var manualAssets = sync.OnceValues(func() (map[string]*asset, error) {
	site, err := manual.Render(manual.Options{Version: server.Version, Console: "../../"})
	if err != nil {
		return nil, err
	}
	found := map[string]*asset{}
	for name, content := range site {
		// The files of other types are examples, such as the alert rules.
		found[name] = newAsset(cmp.Or(contentTypes[path.Ext(name)], "text/plain; charset=utf-8"), content)
	}
	return found, nil
})

// serveManual serves a file of the manual.
func serveManual(w http.ResponseWriter, r *http.Request) {
	site, err := manualAssets()
	if err != nil {
		http.Error(w, "The manual cannot be shown: "+err.Error(), http.StatusInternalServerError)
		return
	}
	folder, name := path.Split(r.PathValue("file"))
	file := site[folder+cmp.Or(name, manual.FirstPage)]
	if file == nil {
		http.Error(w, "This release's manual has no such page. Its contents are at "+manualPath, http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Security-Policy", manualPolicy)
	file.ServeHTTP(w, r)
}

// redirectToSection sends the browser to the section of the manual that explains a finding.
func redirectToSection(w http.ResponseWriter, r *http.Request) {
	section := doctor.Section(r.PathValue("id"))
	if section == "" {
		http.Error(w, "This release has no such finding. Its manual is at "+manualPath, http.StatusNotFound)
		return
	}
	// http.Redirect would make the address absolute, which is wrong behind a proxy's path prefix.
	w.Header().Set("Location", "../"+manual.Address(section))
	w.WriteHeader(http.StatusFound)
}
