/** Sends numbered jobs from a thread of its own. */
interface Flow {
    /** Returns once the broker has accepted the job. */
    void send(String job) throws Exception;

    static void start(String name, Flow flow) {
        new Thread(() -> {
            for (int number = 1; ; number++) {
                String job = name + " " + number;
                try {
                    Thread.sleep(200);
                    flow.send(job);
                    System.out.println("sent " + job);
                } catch (Exception e) {
                    System.err.println(job + ": " + e);
                }
            }
        }).start();
    }
}
