package apiv1

// Reloaded is the result of reloading a node's configuration file.
type Reloaded struct {
	Node string `json:"node"`
	// Applied lists the keys whose new values are now in effect.
	Applied []string `json:"applied"`
	// NeedRestart lists the changed keys that take effect only when hamgr is restarted.
	NeedRestart []string `json:"need_restart"`
	// Warnings describes the settings in the file that are probably mistakes.
	Warnings []string `json:"warnings,omitempty"`
}
