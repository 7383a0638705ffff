package remedy

// GiveVotes is for a cluster that was restored or recovered at the site of its observers.
var GiveVotes = &Remedy{
	Name:  "give-votes",
	needs: []need{{clause: "{name} and these observers are meant to take over"}},
	goal:  "let all three vote",
	cost:  "Each write then needs two of them, and all other members become observers.",
	steps: `Run "holdfast member roles --voters={voters}". Then move the marks :observer in the members' lists.`,
	Block: "operations/sites.md#switch-sites",
}

// ReturnVotes is for a cluster without sites, whose members have returned from a recovery as observers.
var ReturnVotes = &Remedy{
	Name:  "return-votes",
	needs: []need{{"the cluster has a quorum", func(s Shape) Fact { return s.Quorum }}},
	goal:  "give them their votes back",
	cost:  "Each write then needs a majority of the voters.",
	steps: `Run "holdfast member roles --voters={voters}".`,
}
