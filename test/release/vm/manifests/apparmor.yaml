apiVersion: v1
kind: Pod
metadata: { name: apparmor-default }
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
  containers:
    - name: c
      image: busybox:1.36
      command: [sh, -c]
      args:
        - |
          cat /proc/self/attr/current
          touch /tmp/file 2>&1
          echo done
      securityContext: { appArmorProfile: { type: RuntimeDefault } }
---
apiVersion: v1
kind: Pod
metadata: { name: apparmor-localhost }
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
  containers:
    - name: c
      image: busybox:1.36
      command: [sh, -c]
      args:
        - |
          cat /proc/self/attr/current
          touch /tmp/file 2>&1
          echo done
      securityContext: { appArmorProfile: { type: Localhost, localhostProfile: deny-tmp } }
