module highwater.invalid/highwater

go 1.24
