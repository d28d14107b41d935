package apiv1

// RecoverRequest recovers a cluster that has lost its quorum. Without lists the nodes that are permanently lost.
type RecoverRequest struct {
	Without []string `json:"without"`
}
