package core

// Note is a host's local record of its latest role in a protection. The host writes it before it acts in that role:
// before it buffers a guest's output for a backup host, accepts a replica, or lets a guest run.
type Note struct {
	UUID       string `json:"uuid"`
	Generation uint64 `json:"generation"`
	Primary    string `json:"primary"`
	Backup     string `json:"backup,omitempty"` // empty if no other host can take over the guest
}

// GuestReport is one host's knowledge of a guest: a copy that runs there, the host's Note, or both.
type GuestReport struct {
	Node    string `json:"node"`
	Domain  string `json:"domain"`
	Running bool   `json:"running,omitempty"`
	// Marked is true if hamgr has put filters on the copy's network interfaces, which may be blocking its traffic. An
	// unmarked copy can reach the network.
	Marked bool `json:"marked,omitempty"`
	Note   Note `json:"note"` // its UUID also identifies the running copy
}
