# A page on port 8080 of every machine: `skein up` in this directory deploys it, and `skein down` removes it.
name: hello
services:
  web:
    image: busybox:1.36
    command: sh -c 'mkdir -p www && echo "hello from $$HOSTNAME" >www/index.html && exec httpd -f -p 80 -h www'
    ports: ['8080:80']
    stop_grace_period: 1s
    deploy: { replicas: 2 }
