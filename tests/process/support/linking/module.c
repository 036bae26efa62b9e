/* Calls each library that linking_test.py makes from library.c. */
int uv(void);
int lz4(void);
int expat(void);
int ssl(void);

int count_libraries(void) {
  return uv() + lz4() + expat() + ssl();
}
