// Package storageid finds out whether a name still leads to the pool, file, volume or network disk that it once named.
//
// A path is not an identity. Another guest can take it, a backup can be restored over it, and an unmounted file system
// leaves an empty directory in its place. Code that relies on an object therefore records the ID that Identify returns,
// and passes it to Resolve before it uses, replaces or deletes the object.
//
// A call to a dead disk or server may never return. Call runs each one in a goroutine that nobody has to wait for, and
// starts no other call for the same name until it has returned. Once limits a call that writes, or that takes longer.
//
// mounts.go finds the mount of a path, and lists the file systems that hosts share. encryption.go finds
// the encryption below a path.
package storageid
