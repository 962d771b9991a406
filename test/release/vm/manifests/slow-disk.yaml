apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: slow }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 400Mi } } }
---
apiVersion: v1
kind: Pod
metadata: { name: slow-disk }
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{ name: data, persistentVolumeClaim: { claimName: slow } }]
  containers:
    - name: c
      image: busybox:1.36
      command: [sh, -c, 'echo done; exec sleep 100000']
      volumeMounts: [{ name: data, mountPath: /data }]
    - name: limited
      image: busybox:1.36
      command: [sleep, '100000']
      resources: { limits: { memory: 128Mi } }
      volumeMounts: [{ name: data, mountPath: /data }]
