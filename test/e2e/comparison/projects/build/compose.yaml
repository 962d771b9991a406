# What reaches docker build, and what an image's configuration does.
name: build
services:
  built:
    extends: { file: common.yaml, service: probe }
    image: built:1
    pull_policy: build
    build:
      context: context
      dockerfile: Recipe
      target: wanted
      args: [REV]
      extra_hosts: ['built.test=127.0.0.9']
      network: none
      platforms: ['linux/${ARCHITECTURE}']
      labels: { note: text }
      tags: ['built:other']
      cache_from: []
      no_cache: false
      pull: false
      isolation: default
      ulimits: { nofile: 1000 }
  configured:
    extends: { file: common.yaml, service: probe }
    image: configured:1
    pull_policy: build
    environment: { REV: '${REV}', EVENTS: /data/log/events, PORT: 80 }
    build: .
    expose: [80]
