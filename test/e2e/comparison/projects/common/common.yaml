# Every project gets a copy of this directory.
services:
  probe:
    image: busybox:skein
    command: /www/cgi-bin/probe run
    restart: always
    volumes: ['./probe:/www/cgi-bin/probe:ro']
