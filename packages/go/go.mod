module highwater.invalid/highwater

go 1.27
