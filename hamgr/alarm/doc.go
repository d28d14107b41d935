// Package alarm tells people's programs what is wrong with hosts and guests.
//
// A Notice is what an alarm means: what is wrong with whom, and whether that begins or ends. A format makes of it what one type of
// receivers wants. Each receiver has a queue and a goroutine of its own, so none delays another, nor what is reported.
//
// The manager that leads tells all receivers. It makes alarms of the events that the state keeps, and of what else the state shows to have
// begun or ended. What it leaves to the next leader is a memo in the agreed state: how far each receiver has been told, and what lasts. There
// is a new one some seconds after alarms were delivered. What was told since the last one is told again.
//
// A node that has no leader for some time sends the quorum alarm itself (quorum.go). Each node also remembers which of
// its receivers have failed, for hamgr status (receivers.go).
//
// Doctor's sample inspector (opnfv/doctor, doctor_tests/inspector/sample.py) acts on one type, compute.host.down, and never reads the
// status; so that type is sent there for a host that is down, for nothing else, and never to say that one is back. All of its events are in
// alarm.go (forms).
//
// Start with alarms.go, and then read leader.go.
//
//	raising alarms  alarm.go, problems.go, due.go, active.go, memo.go
//	queues          sender*.go, batches.go, deliver.go
//	formats         formats.go, alertmanager.go, chat.go, cloudevents.go, openstack.go, summary.go
//	transports      http.go, mail*.go, smtp.go, syslog.go
package alarm
