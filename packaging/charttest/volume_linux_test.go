package charttest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// volume returns the directory of a claim's volume.
func (n *node) volume(claim *corev1.PersistentVolumeClaim) string {
	return filepath.Join(n.dir, "volumes", string(claim.UID))
}

// provision gives a claim a file system of the size that it requests, or changes its size. It reports whether the claim has one.
func (n *node) provision(claim *corev1.PersistentVolumeClaim) bool {
	size := claim.Spec.Resources.Requests.Storage()
	if claim.Status.Capacity.Storage().Equal(*size) {
		return true
	}
	dir, flags, options := n.volume(claim), uintptr(unix.MS_REMOUNT), fmt.Sprint("size=", size.Value())
	if _, err := os.Stat(dir); err != nil {
		flags, options = 0, options+",mode=0755"
	}
	n.must(errors.Join(os.MkdirAll(dir, 0o755), unix.Mount("tmpfs", dir, "tmpfs", flags, options)))
	claim.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: claim.Spec.Resources.Requests}
	_, err := n.api.PersistentVolumeClaims(n.namespace).UpdateStatus(background, claim, metav1.UpdateOptions{})
	return err == nil
}

// syncVolumes makes the volumes of the pod, or brings those of ConfigMaps and Secrets up to date.
func (p *pod) syncVolumes() error {
	for _, v := range p.Spec.Volumes {
		dir, known := p.volumes[v.Name]
		if !known {
			dir = filepath.Join(p.dir, "volume-"+v.Name)
		}
		var err error
		switch {
		case v.ConfigMap != nil:
			var m *corev1.ConfigMap
			if m, err = p.node.api.ConfigMaps(p.Namespace).Get(background, v.ConfigMap.Name, metav1.GetOptions{}); err == nil {
				files := map[string][]byte{}
				for name, text := range m.Data {
					files[name] = []byte(text)
				}
				err = p.project(dir, m.ResourceVersion, files, v.ConfigMap.Items, *v.ConfigMap.DefaultMode)
			}
		case v.Secret != nil:
			var s *corev1.Secret
			if s, err = p.node.api.Secrets(p.Namespace).Get(background, v.Secret.SecretName, metav1.GetOptions{}); err == nil {
				err = p.project(dir, s.ResourceVersion, s.Data, v.Secret.Items, *v.Secret.DefaultMode)
			}
		case known:
		case v.PersistentVolumeClaim != nil:
			var claim *corev1.PersistentVolumeClaim
			if claim, err = p.node.api.PersistentVolumeClaims(p.Namespace).Get(background, v.PersistentVolumeClaim.ClaimName, metav1.GetOptions{}); err == nil {
				dir = p.node.volume(claim)
				err = p.giveToGroup(dir)
			}
		case v.EmptyDir != nil && v.EmptyDir.SizeLimit != nil:
			err = errors.Join(os.MkdirAll(dir, 0o755), unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("mode=0777,size=", v.EmptyDir.SizeLimit.Value())), p.giveToGroup(dir))
		case v.EmptyDir != nil, v.Projected != nil: // the latter is the service account's token, which nobody reads
			err = errors.Join(os.MkdirAll(dir, 0o755), p.giveToGroup(dir))
		default:
			err = errors.New("the stand-in does not know its kind")
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", v.Name, err)
		}
		if !known {
			p.volumes[v.Name] = dir
		}
	}
	return nil
}

// giveToGroup applies the pod's fsGroup to a volume, with the policy OnRootMismatch.
func (p *pod) giveToGroup(dir string) error {
	group := *p.Spec.SecurityContext.FSGroup
	if info, err := os.Stat(dir); err != nil || int64(info.Sys().(*syscall.Stat_t).Gid) == group {
		return err
	}
	return filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		mode := info.Mode() | 0o660
		if info.IsDir() {
			mode |= os.ModeSetgid | 0o110
		}
		return errors.Join(os.Lchown(path, -1, int(group)), os.Chmod(path, mode))
	})
}

// project writes the files of a ConfigMap or Secret as a kubelet does. Each name is a link into
// ..data, which is a link to the directory of one version, so all files change at once.
func (p *pod) project(dir, version string, files map[string][]byte, items []corev1.KeyToPath, mode int32) error {
	before, _ := os.Readlink(dir + "/..data")
	if version = ".." + version; version == before {
		return nil
	}
	if len(items) > 0 {
		all := files
		files = map[string][]byte{}
		for _, item := range items {
			files[item.Path] = all[item.Key]
		}
	}
	err := os.MkdirAll(filepath.Join(dir, version), 0o755)
	for name, content := range files {
		path := filepath.Join(dir, version, name)
		err = errors.Join(err, os.WriteFile(path, content, fs.FileMode(mode)), os.Chown(path, 0, int(*p.Spec.SecurityContext.FSGroup)))
		_ = os.Symlink("..data/"+name, filepath.Join(dir, name)) // it exists after the first time
	}
	err = errors.Join(err, os.Symlink(version, dir+"/..data_tmp"), os.Rename(dir+"/..data_tmp", dir+"/..data"))
	if before != "" {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, before)))
	}
	return err
}
