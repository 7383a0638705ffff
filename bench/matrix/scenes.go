package matrix

import (
	"slices"
	"time"

	"holdfast/bench/faults"
	"holdfast/internal/testkit/launch"
)

// A clientSet says which clients a scene has. It is the end of the scene's name.
type clientSet string

const (
	libraries    clientSet = "" // matrixClients
	withRecipes  clientSet = "recipes"
	withPassword clientSet = "password" // the recipes, with a login
)

// recipeFaults are the faults of the rows that also happen to the recipes.
var recipeFaults = []string{"follower-log", "leader-log", "follower-cut"}

// damageFaults damage the store of a follower, while it runs or while it is stopped.
var damageFaults = []string{"damaged-store", "damaged-restart"}

// spentDisk names the scenes in which a full disk is used up.
const spentDisk = "spent-disk"

// allScenes returns the scenes of the matrix.
func allScenes() (scenes []scene) {
	add := func(f launch.Fault, c course, workloads ...clientSet) {
		for _, w := range workloads {
			s := scene{fault: f, course: c, workload: w, spends: f.Name == spentDisk}
			s.damages = slices.Contains(damageFaults, f.Name)
			s.aftermath, s.patience = (matrixTTL+2)*time.Second, 10*time.Second
			s.apiserver = slices.Contains(apiserverScenes, s.String())
			scenes = append(scenes, s)
		}
	}
	for _, f := range faults.OfOneMember() {
		for _, c := range courses {
			add(f, c, libraries)
		}
		if slices.Contains(recipeFaults, f.Name) {
			add(f, longCourse, withRecipes, withPassword)
		}
	}
	for _, f := range faults.Named("alone-log", "followers-log", "majority-log") {
		add(f, longCourse, libraries, withPassword)
	}
	spent := faults.Named("full-disk")[0]
	spent.Name = spentDisk
	add(spent, course{"30s", 30 * time.Second, 1}, withRecipes, withPassword)
	for _, f := range faults.Named(damageFaults...) {
		f.ColdStore = true // gives the reader its keys
		add(f, longCourse, libraries)
	}
	return scenes
}
