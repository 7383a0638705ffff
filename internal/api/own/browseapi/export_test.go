package browseapi

// The limits that the tests check.
const (
	MaxNames       = maxNames
	MaxLeaseKeys   = maxLeaseKeys
	MaxLeaseSearch = maxLeaseSearch
)
