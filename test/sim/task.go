package sim

import (
	"iter"
	"time"
)

// task runs a piece of package protocol in simulated time. It is a coroutine: wait gives the processor
// back to the world, and an event goes on with the task. Nothing runs beside anything else, so a
// schedule is always the same run.
type task struct {
	p       *process
	next    func() (struct{}, bool)
	stop    func()
	yield   func(struct{}) bool
	running bool
	until   func() bool // what the task waits for; nil: the time only
	token   uint32      // of the timer that counts
	late    bool        // the time is over
}

// killed ends a task from within, when its process has died.
type killed struct{}

// run starts a task of the process.
func (p *process) run(f func(t *task)) {
	t := &task{p: p}
	t.next, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if x := recover(); x != nil && x != (killed{}) {
				panic(x)
			}
		}()
		t.yield = yield
		f(t)
	})
	p.tasks = append(p.tasks, t)
	t.goOn()
}

func (t *task) goOn() {
	t.running = true
	t.next()
	t.running = false
}

// wait returns when until is fulfilled, or after d: then it returns false. d = 0: there is no limit.
func (t *task) wait(d time.Duration, until func() bool) bool {
	if until != nil && until() {
		return true
	}
	t.until, t.late = until, false
	t.token++
	if d > 0 {
		token := t.token
		t.p.timer(d, func() { t.timeout(token) })
	}
	for {
		if !t.yield(struct{}{}) {
			panic(killed{})
		}
		if until != nil && until() {
			return true
		}
		if t.late {
			return false
		}
	}
}

// poll waits until a condition holds that wakes no task, or until the limit has passed.
func (t *task) poll(limit time.Duration, until func() bool) {
	for end := t.p.w.now + t.p.local(limit); !until() && t.p.w.now < end; {
		t.wait(shortest, nil)
	}
}

// pause waits for some time between least and most.
func (t *task) pause(least, most time.Duration) { t.wait(t.p.w.between(least, most), nil) }

// timeout ends a wait whose time limit has passed.
func (t *task) timeout(token uint32) {
	if token == t.token && !t.running {
		t.late = true
		t.goOn()
	}
}

// wake is called when something has happened that the task may wait for.
func (t *task) wake() {
	if !t.running && t.until != nil && t.until() {
		t.goOn()
	}
}

// killTasks is the end of a process.
func (p *process) killTasks() {
	for _, t := range p.tasks {
		t.stop()
	}
	p.tasks = nil
}
