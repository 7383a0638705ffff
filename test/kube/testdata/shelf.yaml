apiVersion: example.com/v1
kind: Shelf
metadata: {name: top, namespace: shop}
spec: {width: 1.5, items: [1, "2", {open: true}]}
