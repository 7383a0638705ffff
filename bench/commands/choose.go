package main

import (
	"fmt"
	"regexp"
	"slices"
)

// needs has the earlier rows whose files, keys or words a row uses. Each row also needs the first, which fills the store.
var needs = map[string][]string{
	"load --dry-run, JSON":      {"export -w json"},
	"load --dry-run, a dump":    {"get -w json"},
	"load --if-plan":            {"load --dry-run, all differ"},
	"load --undo":               {"load --if-plan"},
	"load of a folder":          {"export to a folder", "load, all differ"},
	"export to a folder, again": {"export --follow", "load, all differ"},
	"compaction":                {"load, all differ"},
	"defrag --purge":            {"compaction"},
	"get":                       {"put"},
	collectingRow:               {"get"},
	"edit":                      {"put"},
	"txn":                       {"put"},
	"del":                       {"put"},
	"undelete":                  {"del"},
	"unlock":                    {"lock --limit"},
	"lease keep-alive":          {"lease grant"},
	"lease list":                {"lease grant"},
	"lease timetolive":          {"lease keep-alive"},
	"lease revoke":              {"lease keep-alive"},
	"certificate issue":         {"secret new"},
	"tenant list":               {"tenant add"},
	"tenant remove":             {"tenant add"},
	"snapshot status":           {"snapshot save"},
	"snapshot restore":          {"snapshot save"},
	outageRow:                   {"snapshot save"},
	"import":                    {"snapshot save"},
	"verify":                    {"import"},
	"backup, incremental":       {"backup"},
	"backup list":               {"backup, incremental"},
	"backup verify":             {"backup"},
	"restore":                   {"backup"},
	"page: deleted keys":        {"del --prefix"},
	"undelete --prefix":         {"del --prefix"},
	"undelete, its undo":        {"undelete --prefix"},
	"undelete --since":          {"undelete, its undo"},
	"load, with an archive":     {"load, all differ"},
	"get --from":                {"load, with an archive"},
	"history --from":            {"get --from"},
	"archive":                   {"get --from"},
	"archive verify":            {"get --from"},
	"restore of an archive":     {"get --from"},
	"audit":                     {"get --from"},
	"audit verify":              {"get --from"},

	"role grant-permission":  {"auth load"},
	"auth export":            {"role grant-permission"},
	"auth load --dry-run":    {"role grant-permission"},
	"auth load --if-plan":    {"auth load --dry-run"},
	"auth rotate":            {"role grant-permission"},
	"auth rotate, again":     {"auth rotate"},
	"auth rotate --finish":   {"auth rotate, again"},
	"auth credentials":       {"role grant-permission"},
	"tenant list, many":      {"role grant-permission"},
	"tenant add, among many": {"role grant-permission"},
	"status, many tenants":   {"role grant-permission"},
	"page: accounts":         {"role grant-permission"},
}

// chooseRows returns the rows whose names match a regular expression, and those that they need, in their order.
func chooseRows(pattern string) (chosen []row, err error) {
	names, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("-rows: %w", err)
	}
	var needed []string
	for _, r := range slices.Backward(rows) {
		if names.MatchString(r.name) || slices.Contains(needed, r.name) {
			chosen, needed = append(chosen, r), slices.Concat(needed, needs[r.name], []string{rows[0].name})
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("-rows: no row matches %q", pattern)
	}
	slices.Reverse(chosen)
	return chosen, nil
}
