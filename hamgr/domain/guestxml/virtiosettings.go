package guestxml

import (
	"fmt"
	"slices"
	"strings"

	"github.com/beevik/etree"
)

// These settings of a device are known to work with virtio 0.9, which has only the first 32 feature bits. A device with
// any other setting keeps virtio 1.0.
var (
	legacyAttributes = strings.Fields(`accessmode autodeflate device dmode fmode freePageReporting index managed model
		multidevs ports rawio sgio snapshot trustGuestRxFilters type vectors`)
	legacyTypes = strings.Fields(`block bridge client direct ethernet file mcast mount network null scsi server udp user
		virtio-serial volume`)
	legacyElements = strings.Fields(`acpi address alias auth backend backingStore bandwidth blockio boot coalesce
		downscript driver encryption filterref geometry guest iotune ip link mac mirror model mtu port portForward rate
		readonly rom route script serial shareable source stats target throttlefilters transient tune virtualport vlan`)
	legacyDriverAttributes = strings.Fields(`cache cmd_per_lun copy_on_read detect_zeroes discard discard_no_unref
		error_policy event_idx io ioeventfd iothread max_sectors name queue_size queues rerror_policy rx_queue_size
		tx_queue_size txmode type wrpolicy`)
	legacyDriverElements = strings.Fields(`guest host iothreads metadata_cache`)
)

// maxBootQueue is the longest queue that SeaBIOS uses. Virtio 0.9 does not let a driver shorten a longer one.
const maxBootQueue = 256

// legacyObstacle returns why a device may need virtio 1.0, or "".
func (v virtioDevice) legacyObstacle() string {
	driver := v.SelectElement("driver").NotNil()
	unknown := slices.Concat(unknownSettings(v.Element, legacyAttributes, legacyElements),
		unknownSettings(driver, legacyDriverAttributes, legacyDriverElements))
	switch kind := v.SelectAttrValue("type", ""); {
	case len(unknown) > 0:
		return unknown[0] + " may need virtio 1.0"
	case kind != "" && !slices.Contains(legacyTypes, kind):
		return "a " + kind + " backend may need virtio 1.0"
	case modelOf(v.Element) == nonTransitional:
		return "the model is " + nonTransitional
	case v.driver == balloonDevice && modelOf(v.Element) == transitional: // libvirt looks it up by its device type.
		return "libvirt would lose the statistics of a transitional balloon"
	}

	queue := numberIn(driver, "queue_size")
	if v.SelectElement("boot") != nil || v.FindElement("../../os/boot[@dev='network']") != nil {
		queue = max(queue, numberIn(driver, "rx_queue_size"), numberIn(driver, "tx_queue_size"))
	}
	if queue > maxBootQueue {
		return fmt.Sprintf("the firmware may not boot from a legacy device with a queue size above %d", maxBootQueue)
	}
	return ""
}

// unknownSettings lists the other attributes and children of e. A feature that is turned off is harmless.
func unknownSettings(e *etree.Element, attributes, children []string) (list []string) {
	for _, a := range e.Attr {
		if a.Value != "off" && !slices.Contains(attributes, a.Key) {
			list = append(list, fmt.Sprintf("%s='%s'", a.Key, a.Value))
		}
	}
	for child := range e.ChildElementsSeq() {
		if !slices.Contains(children, child.Tag) {
			list = append(list, "<"+child.Tag+">")
		}
	}
	return list
}
