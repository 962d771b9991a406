apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  replicas: 2
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec:
      containers:
        - name: web
          image: '{{ .Values.image }}'
          resizePolicy: [{ resourceName: cpu, restartPolicy: NotRequired }]
---
apiVersion: v1
kind: Service
metadata: { name: web }
spec: { selector: { app: web }, ports: [{ port: 80 }] }
---
apiVersion: shop.example.com/v1
kind: Backup
metadata: { name: nightly }
spec: {}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: hook
  annotations: { helm.sh/hook: 'pre-install,pre-upgrade' }
data: { kubernetes: '{{ .Capabilities.KubeVersion.Minor }}' }
