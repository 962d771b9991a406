# config/examples/web.yaml for the process runtime, which ignores images and runs this machine's programs.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  labels: { app: web }
spec:
  replicas: 3
  selector:
    matchLabels: { app: web }
  template:
    metadata:
      labels: { app: web }
    spec:
      containers:
        - name: httpd
          image: node:24
          command: [node, -e]
          args:
            - |
              const { HOSTNAME, POD_IP } = process.env;
              const server = http.createServer((_, response) => response.setHeader('Connection', 'close').end(`${HOSTNAME}\n`));
              server.listen(18473, POD_IP, () => console.log(`serving at ${POD_IP}:18473`));
          ports:
            # Not 8080: a server of this machine that listens on all addresses would be in the way.
            - { name: http, containerPort: 18473 }
          readinessProbe:
            httpGet: { path: /, port: http }
            periodSeconds: 1
---
apiVersion: v1
kind: Service
metadata:
  name: web
  labels: { app: web }
spec:
  type: NodePort
  selector: { app: web }
  ports:
    - { name: http, port: 80, targetPort: http, nodePort: 30080 }
