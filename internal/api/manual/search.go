package manual

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// searchEntry is a section, as files/search.js reads it.
type searchEntry struct {
	Address string `json:"address"`
	Page    string `json:"page"`
	Heading string `json:"heading"`
	Text    string `json:"text"`
	// Listed says that the page is in the navigation. The others, such as those for contributors, are found last.
	Listed bool `json:"listed"`
}

// searchIndex returns a script with the text of all sections. It is not JSON, because a page that is opened from a
// disk may load scripts, but may not fetch files.
func searchIndex(pages map[string]*page, groups []group) ([]byte, error) {
	var entries []searchEntry
	for _, name := range slices.Sorted(maps.Keys(pages)) {
		p := pages[name]
		listed := slices.ContainsFunc(groups, func(g group) bool { return slices.Contains(g.Pages, p) })
		for _, s := range p.Sections {
			entries = append(entries, searchEntry{name + "#" + s.Anchor, p.Title, s.Heading, s.text, listed})
		}
	}
	encoded, err := json.Marshal(entries)
	if err != nil {
		return nil, err
	}
	return fmt.Appendf(nil, "window.searchIndex = %s\n", encoded), nil
}
