package main

import (
	"errors"
	"slices"
	"time"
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

// allScenes returns the scenes of the matrix.
func allScenes() (scenes []scene) {
	add := func(f fault, c course, workloads ...clientSet) {
		for _, w := range workloads {
			s := scene{fault: f, course: c, workload: w}
			s.aftermath, s.patience = (matrixTTL+2)*time.Second, 10*time.Second
			s.apiserver = slices.Contains(apiserverScenes, s.String())
			scenes = append(scenes, s)
		}
	}
	for _, f := range faults() {
		for _, c := range courses {
			add(f, c, libraries)
		}
		if slices.Contains(recipeFaults, f.name) {
			add(f, longCourse, withRecipes, withPassword)
		}
	}
	alone := logStall("alone-log", "the only member's log stalls", 0)
	alone.members = 1
	for _, f := range []fault{
		alone,
		logStall("followers-log", "the logs of both followers stall", 1, 2),
		logStall("majority-log", "the logs of the leader and another member stall", 1, 0),
	} {
		add(f, longCourse, libraries, withPassword)
	}
	spent := fault{name: "spent-disk", label: "a follower has no room", fills: true, spends: true, begin: fillDisk}
	add(spent, course{"30s", 30 * time.Second, 1}, withRecipes, withPassword)
	return scenes
}

// logStall stalls the logs of several members.
func logStall(name, label string, members ...int) fault {
	return fault{name: name, label: label, calls: syncCalls, begin: func(c *cluster) (err error) {
		var heals []func() error
		for _, member := range members {
			err = errors.Join(err, diskFault(member, logFolders, time.Hour, syncCalls...).begin(c))
			heals = append(heals, c.heal)
		}
		c.heal = func() (err error) {
			for _, heal := range heals {
				err = errors.Join(err, heal())
			}
			return err
		}
		return err
	}}
}
