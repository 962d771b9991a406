# Records how it was stopped. Its hook outlasts the stop timeout that the check gives the service.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: stops }
spec: { storageClassName: skein-async, accessModes: [ReadWriteOnce], resources: { requests: { storage: 100Mi } } }
---
apiVersion: v1
kind: Pod
metadata: { name: reboot }
spec:
  terminationGracePeriodSeconds: 300
  volumes: [{ name: data, persistentVolumeClaim: { claimName: stops } }, { name: scratch, emptyDir: {} }]
  containers:
    - name: c
      image: busybox:1.36
      command: [sh, -c]
      args:
        - |
          trap 'echo terminated >>/data/log; exit 0' TERM
          echo start >>/data/log
          echo start >>/scratch/log
          echo "volume:" $(cat /data/log) "; emptyDir:" $(cat /scratch/log)
          echo done
          sleep 100000 & wait
      lifecycle: { preStop: { exec: { command: [sh, -c, 'sleep 35; echo hook >>/data/log'] } } }
      volumeMounts: [{ name: data, mountPath: /data }, { name: scratch, mountPath: /scratch }]
