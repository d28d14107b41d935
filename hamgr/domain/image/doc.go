// Package image manages the disk images of the guests on one host. It lists and reads them, puts overlays on top of
// shared images and merges them back, relocates disks after a failover, and records which images are a guest's newest.
package image
