# Appends the next number to a file on a replicated volume, five times a second.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: numbers }
spec: { storageClassName: skein-replicated, accessModes: [ReadWriteOnce], resources: { requests: { storage: 100Mi } } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: writer }
spec:
  selector: { matchLabels: { app: writer } }
  template:
    metadata: { labels: { app: writer } }
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{ name: data, persistentVolumeClaim: { claimName: numbers } }]
      containers:
        - name: writer
          image: busybox:1.36
          command: [/bin/busybox, sh, -c]
          args:
            - |
              n=$(/bin/busybox tail -n 1 /data/numbers)
              while n=$((n + 1)); do echo $n >>/data/numbers; /bin/busybox sleep 0.2; done
          volumeMounts: [{ name: data, mountPath: /data }]
