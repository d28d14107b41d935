package wait

import "sync"

// All calls ask for all names concurrently. It returns the answers of the calls that succeeded, and the errors of the
// others, both by name.
func All[T any](names []string, ask func(name string) (T, error)) (answers map[string]T, failed map[string]error) {
	var mu sync.Mutex // guards the results
	var all sync.WaitGroup
	answers, failed = map[string]T{}, map[string]error{}
	for _, name := range names {
		all.Go(func() {
			a, err := ask(name)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failed[name] = err
			} else {
				answers[name] = a
			}
		})
	}
	all.Wait()
	return answers, failed
}
