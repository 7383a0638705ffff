// Package pinfs is the file system of a member on a real disk. It keeps the member in the directories that it has
// opened, even if an operator moves them away and puts others in their place.
//
// To pin a directory is to open it once, following links. From then on, every name below its path is resolved through
// that handle, with openat and its relatives. The nearest pinned directory counts. Paths are compared as text, so
// callers build names from the path that was pinned. All other names are resolved as usual. os.Root would not do,
// because it refuses links that leave the directory, such as a spool on another disk.
//
// Invariants:
//
//	P1  A name below a pinned path never refers to another directory that has taken that path.
//	P2  No name is created, removed or opened for writing through a pinned directory after one of its pinned
//	    subdirectories was taken away. The operator is then replacing its contents, as is usual for a mount point.
//	P3  After Close, no name below a pinned path can be used.
//
// Use: New, then directory.Pin for each directory before it is locked or read, directory.CheckPins often, and Close.
package pinfs
