// Package hardware gives real processes the disks and links that users have. The models work outside the process, so
// Holdfast and etcd meet the same hardware.
//
//	H1  A disk or link is never faster than its model. A busy machine makes it slower.
//	H2  A disk counts what reaches the device, with the file system's journal and without what the page cache absorbs.
//	H3  No mount, loop device, namespace or device process outlives the program and its children, however they end.
//	H4  A link keeps the order of what it delivers.
//
// Disk and Network need Linux and root, and a program that uses Disk begins with Init. Tests usually choose their
// hardware by name through package launch, which can also add a Latency without root.
package hardware

import "errors"

// ErrUnavailable means that this machine or user cannot run a model.
var ErrUnavailable = errors.New("the hardware models need Linux, root, FUSE, loop devices and TUN devices")
