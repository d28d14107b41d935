package apiv1

// Difference is a way in which a protected guest behaves differently from an unprotected one.
type Difference struct {
	Code    string   `json:"code"`  // identifies the difference in the manual
	Modes   []string `json:"modes"` // the protection modes in which it applies
	Effect  string   `json:"effect"`
	Advice  string   `json:"advice,omitempty"`
	Warning bool     `json:"warning,omitempty"` // the guest's owner should act on the advice
}
