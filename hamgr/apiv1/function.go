package apiv1

// FunctionStats contains the measurements of a network function's program since it was started.
type FunctionStats struct {
	Address string  `json:"address,omitempty"` // the service address
	Problem string  `json:"problem,omitempty"` // what is wrong with that address
	Entries int     `json:"entries"`           // the current number of table entries
	Bytes   int     `json:"bytes"`             // the size of those entries
	Turns   uint64  `json:"turns"`             // the requests and packets handled
	DelayMS float64 `json:"delay_ms"`          // how long the backup took for its last acknowledgement
}

// FunctionMeeting is what the primary and the backup of a network function exchange through their hosts.
type FunctionMeeting struct {
	Generation  uint64 `json:"generation"`
	Certificate string `json:"certificate"`    // the fingerprint of the sender's certificate
	Port        uint16 `json:"port,omitempty"` // on which the backup listens
}
