# Three hosts make a cluster that survives the loss of one. More can be added at any time.
hamgr:
  hosts:
    h1: {ansible_host: 10.0.0.1}
    h2: {ansible_host: 10.0.0.2}
    h3: {ansible_host: 10.0.0.3}
    # Or, with two hosts, a small machine without guests that decides with them:
    # w1: {ansible_host: 10.0.0.9, hamgr_witness: true, hamgr_package: out/hamgr-witness_0.1.0_arm64.deb}
  vars:
    ansible_user: root
    hamgr_package: out/hamgr_0.1.0_amd64.deb # the one that make package has made; relative to this file
    # What is in /etc/hamgr/hamgr.yaml. Every key is optional, and explained in the file that the package installs.
    hamgr_settings:
      sync_mib_per_s: 400
      # inspector_url: http://10.0.0.9:12345
      # alarms: [{type: alertmanager, url: "http://10.0.0.9:9093"}]
      # host_events: {compute.host.down: move}
    # The guests to protect, as in hamgr apply --help:
    # hamgr_guests:
    #   db1: {probe: "tcp://10.0.0.5:5432", prefer: h1}
    #   web1: {after: [db1]}
