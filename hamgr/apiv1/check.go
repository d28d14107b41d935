package apiv1

// CheckResult is one row in the output of hamgr check. A result that is OK and has advice is a warning.
type CheckResult struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail"`
	Advice string `json:"advice,omitempty"`

	// Unknown is true if a measurement has failed. That does not fail the check, so OK is true as well.
	Unknown bool `json:"unknown,omitempty"`
	// Note is true if the result only informs, even though it may have advice.
	Note bool `json:"note,omitempty"`
	// Remedy says how to avoid a risk that needs consent. Advice also says how to accept it on the command line.
	Remedy string `json:"remedy,omitempty"`
	// Overhead is set only in the result named "overhead".
	Overhead *Overhead `json:"overhead,omitempty"`
	// Restored has the options from a restored guest's backup. It is set only in the result named "restored".
	Restored *ProtectRequest `json:"restored,omitempty"`
}

// GuestRow returns the name of the first CheckResult for a guest.
func GuestRow(domain string) string { return "guest " + domain }

// RiskRow returns the name of the CheckResult for a risk that needs consent.
func RiskRow(code string) string { return "risk: " + code }

// ModeRow is the name of the CheckResult that confirms the mode in the request.
const ModeRow = "mode"
