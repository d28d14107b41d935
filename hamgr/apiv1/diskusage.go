package apiv1

// DiskUsage is the space that some files of one guest occupy on one host. No file is listed twice for a host.
type DiskUsage struct {
	Host   string `json:"host"`
	Domain string `json:"domain,omitempty"`
	// Kind is image for the owner's images with their backing files, primary or replica for a copy that hamgr needs,
	// or else the kind of an unused disk.
	Kind  string   `json:"kind,omitempty"`
	Paths []string `json:"paths,omitempty"`
	Bytes uint64   `json:"bytes"` // without volumes and network disks that are in use
	// Problem says why Bytes lacks some of the files. Without Domain, it says why the host could not be asked.
	Problem string `json:"problem,omitempty"`
}
