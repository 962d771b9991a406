apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 100Mi } } }
---
apiVersion: v1
kind: Pod
metadata: { name: volume }
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }]
  containers:
    - name: c
      image: busybox:1.36
      command: [sh, -c]
      args:
        - |
          grep " /data " /proc/mounts
          echo start >>/data/starts && sync /data/starts /data
          echo "starts: $(wc -l </data/starts)"
          echo done
          exec sleep 100000
      volumeMounts: [{ name: data, mountPath: /data }]
