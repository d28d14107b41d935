package guest

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// probeFlags holds the flags of hamgr protect that configure the health probe.
type probeFlags struct {
	url               string
	interval, timeout time.Duration
	failures          int
	onFailure         string
	restartAfter      time.Duration
	restarts          int
}

func (p *probeFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&p.url, "probe", "",
		"health probe, run from the guest's host: tcp://10.0.0.5:80, http://10.0.0.5/ready or agent (default: none)")
	f.StringVar(&p.onFailure, "on-failure", "alarm",
		"what to do when the probe fails: alarm, or restart (raise the alarm and reset the guest)")
	f.DurationVar(&p.restartAfter, "restart-after", apiv1.RestartAfter,
		"how long the probe must fail before the guest is reset; must be longer than a reboot")
	f.IntVar(&p.restarts, "max-restarts", apiv1.RestartsPerHour, "maximum number of resets per hour")
	command.CompleteFlag(c, "on-failure", "alarm", "restart")
	f.DurationVar(&p.interval, "probe-interval", apiv1.ProbeInterval, "time between probes")
	f.DurationVar(&p.timeout, "probe-timeout", 0,
		"timeout of each probe (default: 1s or eight epochs, whichever is longer)")
	f.IntVar(&p.failures, "probe-failures", apiv1.ProbeFailures,
		"number of consecutive failures that raises the alarm")
	_ = c.RegisterFlagCompletionFunc("probe", cobra.FixedCompletions([]string{"tcp://", "http://", core.AgentProbe},
		cobra.ShellCompDirectiveNoFileComp|cobra.ShellCompDirectiveNoSpace))
}

// request validates the flags and converts them for the API. It returns nil if no probe was requested.
func (p *probeFlags) request(c *cobra.Command) (*apiv1.ProbeRequest, error) {
	if p.url == "" {
		for _, flag := range []string{
			"probe-interval", "probe-timeout", "probe-failures", "on-failure", "restart-after", "max-restarts",
		} {
			if c.Flags().Changed(flag) {
				return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "--%s requires --probe", flag)
			}
		}
		return nil, nil
	}
	switch {
	case p.interval <= 0 || p.interval%time.Millisecond != 0:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 2s",
			"invalid --probe-interval %v: must be a whole number of milliseconds, at least 1ms", p.interval)
	case p.timeout%time.Millisecond != 0:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 1s",
			"invalid --probe-timeout %v: must be a whole number of milliseconds", p.timeout)
	case p.failures <= 0:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 3",
			"invalid --probe-failures %d: must be at least 1", p.failures)
	}
	q := &apiv1.ProbeRequest{
		URL:        p.url,
		IntervalMS: int(p.interval.Milliseconds()),
		TimeoutMS:  int(p.timeout.Milliseconds()),
		Failures:   p.failures,
	}
	switch given := c.Flags().Changed; {
	case p.onFailure == "alarm" && (given("restart-after") || given("max-restarts")):
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "",
			"--restart-after and --max-restarts require --on-failure restart")
	case p.restartAfter < time.Second:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 2m",
			"invalid --restart-after %v: must be at least 1s", p.restartAfter)
	case p.restarts <= 0:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 3",
			"invalid --max-restarts %d: must be at least 1", p.restarts)
	case p.onFailure != "alarm":
		q.OnFailure, q.RestartAfterMS, q.Restarts = p.onFailure, int(p.restartAfter.Milliseconds()), p.restarts
	}
	return q, nil
}
