package remedy

// othersJoin and addOthers end the steps that leave a cluster of one, with and without --peers. A learner that cannot
// start does not cost it its quorum.
const (
	othersJoin = "the others join it empty."
	addOthers  = "add each of the others with --learner, and promote it."
)

// The remedies that only the doctor offers, because their causes show only in the reports of several members.
var (
	// RestoreArchive is for a survivor that lacks writes which the archive has.
	RestoreArchive = &Remedy{
		Name:  "restore-archive",
		needs: []need{majorityIsLost},
		goal:  "continue from the archive",
		cost:  "Writes that it lacks are lost.",
		steps: "Make sure that the lost members never start with their old data. Stop all survivors, and move their " +
			`data directories away. Run "holdfast restore ARCHIVE --data-dir=DIRECTORY" for one member. ` +
			restoreFlags,
		listed:   "start it, and " + othersJoin,
		unlisted: restoreAddress + " Start it. Then " + addOthers,
		Block:    "operations/backup.md#restore-to-a-time",
	}
	KeepDiverged = &Remedy{
		Name:  "keep-diverged",
		needs: []need{{clause: "the diverged member has the right data"}},
		goal:  "make a new cluster of that member",
		cost:  "Writes that only the others have are lost.",
		steps: "Back up the others, stop all members, and move the data directories of the others away. Start the " +
			"diverged one once with --force-new-cluster.",
		listed:   othersJoin,
		unlisted: addOthers,
	}
	StopOldSite = &Remedy{
		Name:  "stop-old-site",
		needs: []need{{clause: "the other side is the old site, and was not restored, bootstrapped or recovered since"}},
		goal:  "take it out of service now",
		cost:  "What it has acknowledged since the recovery is lost.",
		steps: "Stop all its members, and point all clients at {recovered}. Start them again when both sides reach " +
			"each other. They keep their files in removed/, and rejoin.",
	}
	TakeOver = &Remedy{
		Name:  "take-over",
		needs: []need{{clause: "the source is lost for good"}},
		goal:  "take over without it",
		cost:  "Writes that have not arrived here are lost.",
		steps: `Make sure that all its members stay down, and run "holdfast follow cutover --source-is-lost".`,
	}
)
