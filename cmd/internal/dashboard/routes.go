package dashboard

// proxiedRoutes lists the API routes that the dashboard may use, all of which are open to viewers or operators. Routes
// that require root are excluded even if root serves the dashboard, because a key in a browser must not give access to
// the cluster's secrets.
var proxiedRoutes = []string{
	"GET /v1/status",
	"GET /v1/nodes",
	"GET /v1/health",
	"GET /v1/managers",
	"GET /v1/events",
	"GET /v1/alarms",
	"GET /v1/if-dead",
	"GET /v1/if-network-fails",
	"GET /v1/history",
	"GET /v1/guests",
	"GET /v1/guests/{domain}/tuning",
	"GET /v1/protections/{domain}",
	"GET /v1/protections/{domain}/copy",
	"GET /v1/protections/{domain}/explain",
	"GET /v1/protections/{domain}/failovers",
	"GET /v1/nodes/{node}/drain",
	"GET /v1/scale-groups",
	"GET /v1/scale-groups/{group}",
	"GET /v1/check",
	"POST /v1/alarms/test",
	"POST /v1/protections",
	"PATCH /v1/protections/{domain}",
	"DELETE /v1/protections/{domain}",
	"POST /v1/protections/{domain}/failover",
	"POST /v1/protections/{domain}/stop",
	"POST /v1/protections/{domain}/reboot",
	"POST /v1/plan",
	"POST /v1/nodes/{node}/drain",
	"POST /v1/nodes/{node}/undrain",
	"POST /v1/scale-groups",
	"PATCH /v1/scale-groups/{group}",
	"DELETE /v1/scale-groups/{group}",
}
