# A web server that stops after a minute without requests, and starts again for the next one. See docs/apps/sleep.md.
name: sleepy
services:
  web:
    image: busybox:1.36
    command: sh -c 'mkdir /site && echo "awake since $$(date +%T)" >/site/index.html && exec httpd -f -p 80 -h /site'
    # As process 1, httpd would ignore its stop signal.
    init: true
    ports: ['8080:80']
    x-skein: { sleep_after: 1m }
