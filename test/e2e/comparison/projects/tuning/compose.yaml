# Limits, keys that have no effect in skein, and a device.
name: tuning
services:
  tuned:
    extends: { file: common.yaml, service: probe }
    logging: { driver: json-file }
    develop: { watch: [{ path: ., action: restart }] }
    attach: false
    pids_limit: 100
    mem_limit: 64m
    memswap_limit: 96m
    mem_swappiness: 10
    oom_kill_disable: false
    oom_score_adj: 500
    cpu_shares: 512
    cpu_count: 1
    cpu_percent: 50
    cpu_period: 100000
    cpu_quota: 50000
    cpuset: '0'
    cgroup: host
    isolation: default
    domainname: example.test
    userns_mode: host
    device_cgroup_rules: ['c 1:3 r']
    label_file: labels.env
    external_links: []
    networks:
      fixed:
        ipv4_address: 172.29.7.7
        link_local_ips: []
        mac_address: '02:00:00:00:00:07'
        priority: 1
        gw_priority: 1
        driver_opts: {}
    volumes:
      - { type: volume, source: labelled, target: /data/labelled, consistency: consistent }
      - type: bind
        source: ./labels.env
        target: /etc/app/labels
        read_only: true
        bind: { selinux: z, propagation: rprivate }
      - { type: tmpfs, target: /data/memory, tmpfs: { size: 1m, mode: 0700 } }
    secrets: [{ source: key, uid: '70', gid: '71' }]
    configs: [{ source: inline, target: /etc/app/inline, uid: '70', gid: '71' }]
  swarm:
    extends: { file: common.yaml, service: probe }
    uts: host
    devices: [{ source: /dev/zero, target: /dev/extra, permissions: rw }]
    mac_address: '02:00:00:00:00:08'
    depends_on: { tuned: { condition: service_started, restart: true } }
    deploy:
      endpoint_mode: vip
      rollback_config: { parallelism: 1 }
      update_config: { max_failure_ratio: 0 }
      resources: { limits: { pids: 50 } }
      restart_policy: { condition: any, delay: 1s, window: 1s }
      placement: { preferences: [{ spread: node.labels.zone }], max_replicas_per_node: 1 }
  owner:
    extends: { file: common.yaml, service: probe }
  guest:
    extends: { file: common.yaml, service: probe }
    network_mode: service:owner
    init: true
networks:
  fixed:
    ipam: { config: [{ subnet: 172.29.7.0/24 }] }
    enable_ipv4: true
    enable_ipv6: false
    driver_opts: { com.docker.network.driver.mtu: 1400, com.docker.network.bridge.host_binding_ipv4: 0.0.0.0 }
    labels: { note: text }
volumes:
  labelled: { labels: { note: text } }
secrets:
  key: { environment: KEY, labels: { note: text } }
configs:
  inline: { content: text, labels: { note: text } }
