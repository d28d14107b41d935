package main

import "errors"

// timing is a duration that the section failover measures.
type timing struct{ name, how string }

var (
	untilDecision      = timing{"decision", "from the stop of the host to the managers' decision"}
	untilInformed      = timing{"backup_knows", "from the stop of the host until the backup host has the decision"}
	untilResume        = timing{"resume", "from the stop of the host until the guest runs"}
	restoring          = timing{"restore", "from the managers' decision until the guest runs"}
	firstResponse      = timing{"first_response", "from the stop of the host to the first response of the new copy"}
	slowestTransaction = timing{"slowest_transaction", "pgbench with 8 clients, around a power failure"}
	resumeAfterReturn  = timing{"resume_after_return", "like resume, 1.5 s after the third manager has returned"}
	moveGap            = timing{"move", "the longest time without a response during hamgr move"}
	migrationGap       = timing{"live_migration", "the same during virsh migrate of the unprotected guest"}
	switchGap          = timing{"management_switch", "the same while the management switch dies, and is used again"}
	clientDelay        = timing{"client", "from the resume to the first response"}
	withElection       = timing{"election", "like decision, if the failed host was the leader"}

	// allTimings lists those that summarize reports.
	allTimings = []timing{
		untilDecision, untilInformed, untilResume, restoring, firstResponse, slowestTransaction, resumeAfterReturn,
		moveGap, migrationGap, switchGap,
	}
)

// outageRatios relate a timing to its control.
var outageRatios = []struct{ of, to timing }{
	{of: firstResponse, to: migrationGap}, {of: moveGap, to: migrationGap}, {of: resumeAfterReturn, to: untilResume},
}

// timings holds the samples of one guest, in milliseconds.
type timings map[timing][]float64

func (t timings) add(what timing, value float64) { t[what] = append(t[what], value) }

func (t timings) addSteps(o outage) {
	t.add(untilDecision, o.detect)
	t.add(untilInformed, o.informed)
	t.add(untilResume, o.detect+o.restore)
	t.add(restoring, o.restore)
}

// summarize adds a guest's figures to a report.
func (t timings) summarize(report *Report, guest string) error {
	var errs []error
	for _, what := range allTimings {
		if len(t[what]) > 0 {
			errs = append(errs, report.Add(medianOf(guest+"."+what.name, "ms", what.how, t[what])))
		}
	}
	for _, ratio := range outageRatios {
		if of, to := t[ratio.of], t[ratio.to]; len(of) > 0 && len(to) > 0 {
			errs = append(errs, report.Add(ratioOf(guest+"."+ratio.of.name+" / "+ratio.to.name, of, to)))
		}
	}
	return errors.Join(errs...)
}
