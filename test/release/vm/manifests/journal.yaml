apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: journal
  annotations: { volumes.skein.dev/journal: fast }
spec: { storageClassName: skein-replicated, accessModes: [ReadWriteOnce], resources: { requests: { storage: 20Mi } } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: journal }
spec:
  selector: { matchLabels: { app: journal } }
  template:
    metadata: { labels: { app: journal } }
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{ name: data, persistentVolumeClaim: { claimName: journal } }]
      containers:
        - name: c
          image: busybox:1.36
          command: [sleep, '100000']
          volumeMounts: [{ name: data, mountPath: /data }]
