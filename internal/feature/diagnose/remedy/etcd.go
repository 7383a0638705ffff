package remedy

// RestoreSnapshot follows the refusal of etcd's data directory. A migration of it would leave a cluster of one member.
var RestoreSnapshot = &Remedy{
	Name:  "restore-snapshot",
	needs: []need{{clause: "etcd's tool has just restored this directory"}},
	goal:  "restore that snapshot with Holdfast instead",
	cost:  "Writes since the snapshot are lost.",
	steps: `For each member, move the directory away, and run "holdfast snapshot restore" with the same arguments. ` +
		`Give that directory as --data-dir, because the default differs.`,
}
