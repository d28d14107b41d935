package apiv1

// Resync says how the guest's current replica gets, or got, its disks.
type Resync struct {
	Method ResyncMethod `json:"method"`
	// Cause says why all data must be read. It is a text for people, and is missing with the method bitmap.
	Cause string `json:"cause,omitempty"`
}

// ResyncMethod is a way to find the data that a backup host lacks.
type ResyncMethod string

// The methods, from the slowest to the fastest.
const (
	ResyncFull     ResyncMethod = "full"     // all data is sent
	ResyncChecksum ResyncMethod = "checksum" // both hosts read all data, and the differences are sent
	ResyncBitmap   ResyncMethod = "bitmap"   // only the blocks that the guest has written are read and sent
)

// Describe returns the method and its cause in words.
func (r Resync) Describe() string {
	text := string(r.Method)
	switch r.Method {
	case ResyncFull:
		text = "full copy"
	case ResyncChecksum:
		text = "comparison of all data"
	case ResyncBitmap:
		text = "changed blocks only"
	}
	if r.Cause != "" {
		text += ", because " + r.Cause
	}
	return text
}
