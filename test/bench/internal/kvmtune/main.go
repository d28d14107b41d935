// Command kvmtune gives a guest's definition the changes that hamgr tune makes for KVM, even if the guest is emulated.
// The overhead benchmark builds it from the source of a release, whose tuning may depend on the domain type.
//
// It reads the definition from its standard input, prints the result, and lists the changes on its standard error.
package main

import (
	"fmt"
	"io"
	"log"
	"os"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

func main() {
	definition, err := io.ReadAll(os.Stdin)
	if err != nil {
		log.Fatalf("read the definition: %v", err)
	}
	tuned, changes, err := tuneAsKVM(string(definition))
	if err != nil {
		log.Fatalf("tune the definition: %v", err)
	}

	for _, c := range changes {
		fmt.Fprintln(os.Stderr, " ", c.What)
	}
	fmt.Println(tuned)
}

// tuneAsKVM tunes a definition as if its type were kvm. The result has the original type.
func tuneAsKVM(definition string) (string, []apiv1.Change, error) {
	asKVM, originalType, err := replaceType(definition, "kvm")
	if err != nil {
		return "", nil, err
	}
	tuned, changes, err := guestxml.TunedXML(asKVM, func(string) bool { return true })
	if err != nil {
		return "", nil, err
	}
	tuned, _, err = replaceType(tuned, originalType)
	return tuned, changes, err
}

// replaceType returns a definition with another domain type, and the type that it had.
func replaceType(definition, domainType string) (updated, previous string, err error) {
	tree, err := guestxml.ReadTree(definition)
	if err != nil {
		return "", "", err
	}
	previous = tree.SelectAttrValue("type", "")
	tree.CreateAttr("type", domainType)
	return tree.String(), previous, nil
}
